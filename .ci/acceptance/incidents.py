"""Faults in three-node clusters under load: whether `predis ops` finds them, names their cause, and mends them.

usage: incidents.py PREDIS [KIND ...] [--seed 1] [--base-port 29401]

Several clusters run side by side, each with a few faults in turn. A fault is found if an incident begins within 30 s, and
its cause is right if the first one names it, with its node or tenant. It is resolved if a rule has acted, and clients or
`ctl` see it mended while it is still injected. Quiet time is from the end of learning to the first fault, and between faults.
The kind `guards` tries dry runs, two processes at once, and escalation. The seed chooses keys, rates, victims and order.
"""

import argparse
import concurrent.futures
import contextlib
import os
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from unittest.mock import patch

import lab
from incidents_lab import Site
from rollouts import repeating

# Mending includes refilling: at this load an emptied cache takes most of a minute to hit as before.
FIND_S, MEND_S, QUIET_S = 30, 90, 10
# By cause: the action, and what the audit says of it.
ACTIONS = {
    "node-down": ("forget", "remove_node"),
    "slow-node": ("drain", "set_mode"),
    "tenant-burst": ("throttle", "update_tenant"),
    "memory-full": ("raise-budget", "update_tenant"),
    "rollout": ("roll-back-rollout", "rolls back"),
}
FAULTS = {}


@dataclass
class Injected:
    """The node or tenant at fault, and whether it is mended by a sample of the shop's reads."""

    subject: str = ""
    is_mended: Callable[[dict], bool] | None = None


@dataclass
class Outcome:
    """Of one fault."""

    kind: str
    after_s: float | None = None
    named: str = ""
    is_right: bool = False
    others: str = ""
    acts: str = ""
    before: str = ""
    afterwards: str = ""
    is_resolved: bool = False
    is_audited: bool = False


def fault(inject):
    """A fault lasts as long as its context, and has the name of the cause that is right for it."""
    FAULTS[inject.__name__.replace("_", "-")] = contextlib.contextmanager(inject)


@contextlib.contextmanager
def calling(site, rate, *words):
    """One more client of the shop sends this command so often a second."""
    with site.shop.connect(site.nodes[0].proxy) as client, repeating(lambda: (client.call(*words), time.sleep(1 / rate))):
        yield


def stuttering(nodes):
    """These run for a fifth of the time."""

    def stutter():
        for order, seconds in ((signal.SIGSTOP, 0.19), (signal.SIGCONT, 0.047)):
            for node in nodes:
                node.child.send_signal(order)
            time.sleep(seconds)

    return repeating(stutter)


def is_well(seen):
    """Whether the shop is served about as usual."""
    return seen["hits"] > 0.85 and not seen["failed"] and seen["late"] < 0.05


@fault
def node_down(site):
    """a node is killed"""
    node, name = site.victim()
    node.kill()
    yield Injected(name, lambda seen: is_well(seen) and not site.named("nodes", name))


@fault
def no_majority(site):
    """two nodes are killed"""
    for node in site.chance.sample(site.nodes, 2):
        node.kill()
    yield Injected()


@fault
def slow_node(site):
    """a node runs a fifth of the time"""
    node, name = site.victim()
    with stuttering([node]):
        yield Injected(name, lambda seen: is_well(seen) and not site.named("nodes", name)["primaries"])


@fault
def rollout(site):
    """a canary with half of the partitions has too little memory"""
    site.ctl("config", "set", "evict-for-moves", "yes")
    # Otherwise the budget of shop takes all of such a small node, and no partition can move there.
    site.ctl("tenants", "update", "default", "--memory", "4mb")
    for node in site.spare:
        node.more += ["--group", "green", "--memory", "256kb"]
        node.start()
        lab.until("green is ready", 30, node.ready, 0.2)
    site.ctl("rollouts", "start", "--from", "blue", "--to", "green", "--step", "50%", "--until", "50%", "--no-wait")
    lab.until("partitions have moved", 90, lambda: site.ask("rollouts", "status")["last"]["moved"], 0.5)
    yield Injected("", lambda seen: is_well(seen) and site.ask("rollouts", "status")["last"]["phase"] == "returned")


@fault
def tenant_burst(site):
    """a tenant reads six times as much"""
    usual = site.shop.rate
    with patch.object(site.shop, "rate", 6 * usual):
        yield Injected("shop", lambda seen: seen["failed"] > 0 and usual < seen["served"] < 3 * usual)
    site.ctl("tenants", "update", "shop", "--max-ops", "none")


@fault
def memory_full(site):
    """a tenant's budget is cut to two thirds of its data"""
    site.ctl("tenants", "update", "shop", "--memory", "2mb")
    yield Injected("shop", lambda seen: is_well(seen) and site.named("tenants", "shop")["memory_bytes"] > 2 << 20)


@fault
def hot_key(site):
    """half of a tenant's reads go to one key"""
    pick = site.shop.pick
    with patch.object(site.shop, "pick", lambda: "item:7" if site.shop.chance.random() < 0.5 else pick()):
        yield Injected()


@fault
def new_keys(site):
    """a release renames all keys"""
    pick = site.shop.pick
    with patch.object(site.shop, "pick", lambda: f"{pick()}:v2"):
        yield Injected()


@fault
def traffic_drop(site):
    """the larger application stops"""
    with patch.object(site.shop, "rate", 0):
        yield Injected()


@fault
def flush(site):
    """FLUSHALL in a tenant"""
    with site.shop.connect(site.nodes[0].proxy) as client:
        client.call("FLUSHALL")
    yield Injected()


@fault
def mass_expiry(site):
    """a tenant's keys expire together"""
    site.shop.for_all("EXPIRE", 1)
    yield Injected()


@fault
def connection_flood(site):
    """400 connections leak"""
    with contextlib.ExitStack() as leaked:
        for _ in range(400):
            leaked.enter_context(site.shop.connect(site.chance.choice(site.nodes).resp))
        yield Injected()


@fault
def auth_failures(site):
    """a client reconnects with an old token 20 times a second"""

    def reconnect():
        with contextlib.suppress(OSError), lab.Resp(site.nodes[1].resp) as client:
            client.call("AUTH", "shop", "outdated")
        time.sleep(0.05)

    with repeating(reconnect):
        yield Injected()


@fault
def quota(site):
    """a quota is set to half of a tenant's rate"""
    site.ctl("tenants", "update", "shop", "--max-ops", site.shop.rate // 6)
    yield Injected()
    site.ctl("tenants", "update", "shop", "--max-ops", "none")


@fault
def client_errors(site):
    """INCR of a text 30 times a second"""
    with calling(site, 30, "INCR", "item:0"):
        yield Injected()


@fault
def slow_commands(site):
    """KEYS 100 times a second"""
    with calling(site, 100, "KEYS", "*:*99*9"):
        yield Injected()


# The faults of each cluster. It does not recover from the last; the others come in any order.
CLUSTERS = [
    ["hot-key", "connection-flood", "node-down"],
    ["auth-failures", "new-keys", "slow-node"],
    ["flush", "client-errors", "slow-commands", "no-majority"],
    ["quota", "mass-expiry", "memory-full"],
    ["tenant-burst", "traffic-drop", "rollout"],
    ["guards"],
]


def within(limit_s, look):
    """What `look` answers in time, or None."""
    with contextlib.suppress(lab.Failed):
        return lab.until("", limit_s, look, 1)
    return None


def rule(cause, more="dry_run = false"):
    """A rule that waits just long enough for the harm to be measured."""
    return f'[[rule]]\nwhen = "{cause}"\naction = "{ACTIONS[cause][0]}"\nafter_s = {0 if cause == "rollout" else 5}\n{more}\n'


def title(incident):
    """Its cause and subject."""
    return f"{incident['cause']} {incident['subject']}".strip()


def described(seen):
    """A sample of reads in words."""
    return "{served:.0f}/s, {hits:.0%} hit, {failed:.0%} fail, {late:.0%} late".format(**seen)


def suffer(site, ops, kind):
    """Injects one fault, and sees what comes of it."""
    outcome, began = Outcome(kind), time.time()
    with FAULTS[kind](site) as injected:
        injected_at, audited = time.time(), site.audited(ACTIONS[kind][1]) if kind in ACTIONS else 0
        if found := within(FIND_S, lambda: ops.incidents(began)):
            first = found[0]
            outcome.after_s, outcome.named = max(0, first["began"] - injected_at), title(first)
            outcome.is_right = first["cause"] == kind and injected.subject in ("", first["subject"])
        outcome.before = described(site.shop.sample())

        def is_mended():
            outcome.afterwards = described(seen := site.shop.sample())
            return injected.is_mended(seen)

        if kind in ACTIONS:
            outcome.is_resolved = bool(within(MEND_S, is_mended) and ops.said("remediation", began))
            outcome.is_audited = site.audited(ACTIONS[kind][1]) > audited
    outcome.acts = "; ".join(ops.said(("remediation", "could not", "cannot remediate"), began))
    return outcome


def score(site, kinds, checks):
    """The outcomes of these faults, the seconds of quiet, and the incidents of those."""
    (ops,) = site.watch("".join(map(rule, ACTIONS)))
    outcomes, quiet_s, alarms, since = [], 0, [], 0
    for kind in [*site.chance.sample(kinds[:-1], len(kinds) - 1), kinds[-1]]:
        time.sleep(QUIET_S)
        quiet_s, began = quiet_s + QUIET_S, time.time()
        alarms += [f"{title(one)}: {one['story'][0][1]}" for one in ops.incidents(since)]
        outcomes.append(outcome := suffer(site, ops, kind))
        if kind != kinds[-1]:
            checks.that(within(90, lambda: all(one["ended"] for one in ops.incidents())), f"{kind}: an incident does not end")
        outcome.others, since = ", ".join(map(title, ops.incidents(began)[1:])), time.time()
        checks.that(kind in ACTIONS or "remediation" not in outcome.acts, f"{kind}: uncalled for, {outcome.acts}")
    return outcomes, quiet_s, alarms


def guards(site, checks):
    """Two processes have the same rules, of which one does not mention `dry_run`; a third has no configuration."""
    export, events = site.webhook()
    config = export + rule("tenant-burst", "escalate_after_s = 15") + rule("memory-full")
    *pair, plain = site.watch(config, config, None)

    def told(state):
        return [one for one in events if (title(one), one["state"]) == ("tenant-burst default", state)]

    before = site.ask("tenants", "list"), site.audited("")
    with patch.object(site.other, "rate", 8 * site.other.rate):
        for ops in (*pair, plain):
            checks.that(within(60, lambda ops=ops: ops.said("dry run: would limit default")), f"no dry run: {ops.tail(3)}")
        checks.that(not site.other.sample()["failed"], "a dry run has throttled")
        checks.that((site.ask("tenants", "list"), site.audited("")) == before, "a dry run has changed the cluster")
        checks.that(1 <= len(told("escalated")) <= len(pair), f"escalations of a fault that stays: {events}")
    checks.that(within(30, lambda: told("resolved")), f"the webhook is not told of the end: {events}")
    with FAULTS["memory-full"](site):
        audited = site.audited("update_tenant")
        for ops in pair:
            checks.that(within(FIND_S, lambda ops=ops: "memory-full shop" in map(title, ops.incidents())), "one of two is blind")
        # Longer than the right to act lasts.
        time.sleep(45)
        acts = [words for ops in pair for words in ops.said("remediation")]
        seen = len(acts), site.audited("update_tenant") - audited, site.named("tenants", "shop")["memory_bytes"]
        checks.that(seen == (1, 1, 4 << 20), f"two processes: acts, lines of the audit and budget are {seen}")


def run(args, folder, number, kinds):
    """One cluster, in a process of its own."""
    checks, scored = lab.Checks(""), ([], 0, [])
    try:
        with Site(args.predis, args.base_port + 10 * number, folder / kinds[-1], f"{args.seed} {number}") as site:
            site.start()
            if kinds == ["guards"]:
                guards(site, checks)
            else:
                scored = score(site, kinds, checks)
    except Exception as failure:
        checks.that(False, f"{', '.join(kinds)}: {type(failure).__name__}: {failure}")
    return checks, *scored


def table(head, rows):
    """Prints Markdown."""
    print()
    for row in (head, ["---"] * len(head), *rows):
        print("|", " | ".join(("no", "yes")[cell] if isinstance(cell, bool) else cell for cell in row), "|")


def report(outcomes, checks):
    """The tables, and the shares that are to be reached."""
    mendable = [one for one in outcomes if one.kind in ACTIONS]
    rows = []
    for one in outcomes:
        after = "missed" if one.after_s is None else f"{one.after_s:.0f} s"
        rows.append([one.kind, FAULTS[one.kind].__doc__, after, one.named, one.is_right, one.others])
    table(["kind", "fault", "found after", "cause named", "right", "also raised"], rows)
    rows = [[one.kind, one.acts, one.before, one.afterwards, one.is_resolved, one.is_audited] for one in mendable]
    table(["kind", "act", "reads before", "reads afterwards", "resolved", "in the audit"], rows)
    print()
    for what, least, each in (
        ("found", 0.95, [one.after_s is not None for one in outcomes]),
        ("right cause", 0.8, [one.is_right for one in outcomes]),
        ("resolved", 0.78, [one.is_resolved for one in mendable]),
        ("acts in the audit", 1, [one.is_audited for one in mendable if "remediation" in one.acts]),
    ):
        print(f"- {what}: {sum(each)} of {len(each)}")
        checks.that(sum(each) >= least * len(each), f"{what}: under {least:.0%}")


def main():
    """Runs the clusters that have a chosen kind."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=", ".join(known := [*FAULTS, "guards"]))
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--base-port", type=int, default=29401)
    args = parser.parse_args()
    if unknown := set(args.kinds) - set(known):
        parser.error(f"there is no kind {', '.join(sorted(unknown))}")
    checks, chosen, quiet_s, alarms = lab.Checks("incidents"), args.kinds or known, 0, []
    outcomes = {kind: Outcome(kind) for kind in FAULTS if kind in chosen}
    plans = [[kind for kind in kinds if kind in chosen] for kinds in CLUSTERS]
    with lab.workplace("incidents") as folder, concurrent.futures.ProcessPoolExecutor(len(plans)) as pool:
        for job in [pool.submit(run, args, folder, number, kinds) for number, kinds in enumerate(plans) if kinds]:
            counted, scored, seconds, raised = job.result()
            checks.held, checks.failed = checks.held + counted.held, checks.failed + counted.failed
            outcomes.update({one.kind: one for one in scored})
            quiet_s, alarms = quiet_s + seconds, alarms + raised
        report(outcomes.values(), checks)
        print(f"- incidents in {quiet_s} s of quiet: {len(alarms)}", *alarms, sep="\n  - ")
        checks.that(len(alarms) <= 1, "more than one false alarm")
        for log in sorted(folder.rglob("*.log")):
            checks.that("panicked" not in log.read_text(encoding="utf-8", errors="replace"), f"{log}: it panicked")
        checks.finish(f"seed {args.seed}, load average {os.getloadavg()[1]:.1f}")


if __name__ == "__main__":
    main()
