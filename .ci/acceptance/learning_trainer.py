"""Trainers that die, and traffic that shifts. Part of learning.py."""

import json
import subprocess
import time

import lab
from learning_lab import Load, Place

STEADY_READS = 240_000
PROMISED_S = 300


def steps(process: lab.Process) -> int:
    """How often a trainer has made or refused a candidate."""
    text = process.log.read_text()
    return text.count("trained a candidate") + text.count("was rejected") + text.count("no better model found")


def trainer(place: Place) -> None:
    """Whoever is at work shows it by refusing a candidate, since none gains that much."""
    that, nodes = place.checks.that, place.cluster()
    terms = ["--longest", "3s", "--least-gain", "20"]

    def works(process: lab.Process, seed: int, what: str, began: float) -> None:
        model = lab.until("a candidate is taken", 30, lambda: place.add(seed), 1)
        process.await_log(f"{model[:12]} was rejected", 60)
        print(f"  {what}: a verdict after {time.monotonic() - began:.1f} s, of which 3 are the candidate's", flush=True)

    with Load(nodes[0].proxy) as load:
        first = place.start("first", "trainer", *place.addr(1), *terms)
        works(first, 1, "one trainer", time.monotonic())
        second = place.start("second", "trainer", *place.addr(2), *terms)
        second.await_log("trainer ")
        works(first, 2, "two trainers", time.monotonic())
        that(steps(second) == 0, f"both work: {second.tail()}")
        load.slowest_s = 0.0
        first.kill()
        works(second, 3, "kill -9 of the one at work", time.monotonic())
    print(f"  {load.reads} reads, {len(load.errors)} errors, the slowest batch after the kill {load.slowest_s * 1000:.0f} ms")
    that(not load.errors and load.slowest_s < 1, f"clients noticed: {load.errors[:3]}, {load.slowest_s:.1f} s")
    with Load(nodes[0].proxy):
        nodes[2].kill()
        works(second, 4, "kill -9 of its node", time.monotonic())
    that(second.terminate()[0] == 0, "SIGTERM does not end a trainer well")


def train_by_hand(place: Place, production: str) -> None:
    """`ctl models train` runs the trainer's search, in which the production model takes part."""
    that, reply = place.checks.that, place.ctl("models", "train")
    if not that(reply["replay"], f"nothing was replayed: {reply}"):
        return
    rows = reply["replay"]["rows"]
    kinds = {"control", "fresh_counts", "current_counts", "built_in", "earlier", "lru", "lfu", "s3fifo"}
    # The search omits the current counts if no node had any when its sample was split.
    that({row["kind"] for row in rows} | {"current_counts"} == kinds, f"the ranking has other kinds of rows: {rows}")
    that(f"earlier model {production[:12]}" in [row["name"] for row in rows], f"the production model is missing: {rows}")
    (winner,) = [row for row in rows if row["is_winner"]]
    listed = place.listed()[reply["model"]]
    that(winner["name"] in listed["source"] and listed["parent"] == production, f"{winner} was submitted as {listed}")


def drift(place: Place) -> None:
    """A trainer with its defaults, from a shift to a verdict."""
    that, nodes = place.checks.that, place.cluster("768kb")
    process = place.start("trainer", "trainer", *place.addr())

    def drifts() -> int:
        return sum(of["drifts"] for node in range(3) for of in place.ctl("models", "shadows", node=node)["tenants"])

    with Load(nodes[0].proxy) as load:
        lab.until("the steady load", PROMISED_S, lambda: load.reads >= STEADY_READS, 0.5)
        before, known = drifts(), set(place.listed())
        that(not before and not known, f"a steady load: {before} drifts, {len(known)} models")
        load.shifted, began = True, time.monotonic()

        def reached(what: str) -> None:
            print(f"  shift to {what}: {time.monotonic() - began:.1f} s", flush=True)

        lab.until("drift", PROMISED_S, lambda: drifts() > before, 0.5)
        reached("drift")
        model = lab.until("a candidate", PROMISED_S, lambda: set(place.listed()) - known, 0.5).pop()
        reached("candidate")
        source = place.listed()[model]["source"]
        print(f"  {source}")
        that("after a drift" in source and "in a replay of" in source, f"the source does not name a replay: {source}")
        process.await_log("trained a candidate")
        log = process.log.read_text()
        that(all(row in log for row in (") control", ") s3fifo", ", submitted")), f"the log has no ranking: {process.tail()}")
        for status in ("candidate", "trial"):
            if place.listed()[model]["status"] != status:
                continue
            lab.until(f"the end of the {status}", PROMISED_S, lambda old=status: place.listed()[model]["status"] != old, 0.5)
            reached(place.listed()[model]["status"])
        seen = place.listed()[model]
        print(f"  {seen['reason']}; {(load.reads - STEADY_READS) / (time.monotonic() - began):.0f} reads a second")
        if that(seen["status"] == "production", f"relearning does not pay: {process.tail()}"):
            place.everywhere(production=model)
            train_by_hand(place, model)
    that(not load.errors, f"clients meanwhile: {load.errors[:3]}")


def demo(place: Place) -> None:
    """The whole story in one run, the same for a seed."""
    command = [place.predis, "demo", "--json", "--sabotage"]
    first, second = (json.loads(subprocess.check_output(command, stderr=subprocess.DEVNULL)) | {"measured": 0} for _ in "12")
    steps = [step["step"] for step in first["learning"]]
    place.checks.that(steps == ["refuse", "keep_model", "learn", "try", "promote", "keep_model"], f"the demo's steps: {steps}")
    place.checks.that(first == second, "one seed gives two reports")
