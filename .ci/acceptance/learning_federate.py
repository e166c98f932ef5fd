"""Federated rounds among seven. Part of learning.py."""

import json
from pathlib import Path

import lab
from learning_lab import Place

NAMES = ("eu", "us", "ap", "uk", "jp", "af", "sa")


class Federation:
    """Seven identities, each with a model."""

    def __init__(self, place: Place, name: str) -> None:
        self.place, self.folder = place, place.folder / name
        self.folder.mkdir()
        self.roster = self.folder / "roster.toml"
        self.keys = {who: place.run("federate", "key", "--identity", self.folder / who).strip() for who in NAMES}
        self.models = {who: place.model(seed) for seed, who in enumerate(NAMES)}
        entries = ", ".join(f'{who} = "{key}"' for who, key in self.keys.items())
        self.text = f"threshold = 5\nparticipants = {{ {entries} }}\n"
        self.roster.write_text(self.text)

    def out(self, number: int, who: str) -> Path:
        """Where a participant gets the mean."""
        return self.folder / f"{number}-{who}.json"

    def command(self, number: int, who: str) -> list[object]:
        """A participant's part in a round."""
        common = ["--roster", self.roster, "--exchange", self.folder / "shared", "--wait", "3s"]
        own = ["--identity", self.folder / who, "--model", self.models[who], "--out", self.out(number, who)]
        return ["federate", "round", number, *common, *own]

    def start(self, number: int, who: str) -> lab.Process:
        """The same as a process."""
        return self.place.start(f"{self.folder.name}-{number}-{who}", *self.command(number, who))

    def mean(self, number: int, names: tuple[str, ...]) -> str:
        """A round that succeeds; the table that all get."""
        for process in [self.start(number, who) for who in names]:
            if process.child.wait(30):
                raise lab.Failed(f"round {number}: {process.tail()}")
        print(f"  {process.tail(1)}")
        tables = {json.loads(self.out(number, who).read_text())["table"] for who in names}
        self.place.checks.that(len(tables) == 1, f"round {number}: {len(tables)} different means")
        return tables.pop()


def federate(place: Place) -> None:
    """Exact rounds, noisy ones, and those that cannot begin."""
    leaving(place)
    budget(place)
    rosters(place)


def leaving(place: Place) -> None:
    """One never comes, and one is killed after sharing."""
    that, group = place.checks.that, Federation(place, "exact")
    victim = group.start(1, "af")
    lab.until("it has shared", 10, (group.folder / "shared" / "1.share.af").exists)
    victim.kill()
    mean = group.mean(1, NAMES[:5])
    place.run("replay", place.folder / "1.csv", "--cache-size", "10%", "--policy", "learned", "--model", group.out(1, "eu"))
    group.roster.write_bytes(group.text.replace("\n", "\r\n").encode("utf-8-sig"))
    that(mean == group.mean(2, NAMES[:6]), "the mean differs by whether a contributor stays")
    that(mean != group.mean(3, NAMES), "a seventh model changes nothing")
    that(mean == group.mean(1, ("af", "sa")), "who comes back, or late, gets another mean")
    other = group.start(4, "us")
    place.refuses("too few", "too few", *group.command(4, "eu"))
    that(other.child.wait(30) == 1 and not list(group.folder.glob("4-*")), "two got a mean")


def budget(place: Place) -> None:
    """With a noise of 1, two rounds take an epsilon of 11 and three more than 13."""
    group = Federation(place, "noisy")
    group.roster.write_text(group.text + "privacy = { noise = 1.0, epsilon = 12, delta = 1e-6 }\n")
    place.checks.that(group.mean(1, NAMES) != group.mean(2, NAMES), "two noisy means are the same")
    place.refuses("beyond the budget", "epsilon", *group.command(3, "eu"))
    place.checks.that(not list((group.folder / "shared").glob("3.*")), "something was shared beyond the budget")


def rosters(place: Place) -> None:
    """Each is refused before anything is shared."""
    group = Federation(place, "bad")
    text, keys = group.text, group.keys
    for what, cause, content in (
        ("empty", "threshold", ""),
        ("a bare majority", "threshold", text.replace("= 5", "= 4")),
        ("more than all", "threshold", text.replace("= 5", "= 8")),
        ("a short key", "64 hex", text.replace(keys["us"], "abc")),
        ("one key twice", "key", text.replace(keys["us"], keys["ap"])),
        ("without oneself", "does not belong to any participant", text.replace(f'eu = "{keys["eu"]}", ', "")),
        ("a path as a name", "name", text.replace("us =", '"../us" =')),
        ("a misspelt field", "privcy", text + "privcy = { noise = 1.0, epsilon = 8, delta = 1e-6 }"),
        ("no noise", "noise", text + "privacy = { noise = 0, epsilon = 8, delta = 1e-6 }"),
        ("epsilon nan", "epsilon", text + "privacy = { noise = 1, epsilon = nan, delta = 1e-6 }"),
        ("delta 1", "delta", text + "privacy = { noise = 1, epsilon = 8, delta = 1 }"),
    ):
        group.roster.write_text(content)
        place.refuses(what, cause, *group.command(1, "eu"))
    place.checks.that(not list(group.folder.glob("shared/*")), "something was shared by a bad roster")
