"""Measures what a new tenant gains in its first minutes from the federated model of similar tenants.

usage: python3 benches/federation.py PREDIS TRACES

TRACES is a directory of NAME.csv.zst files with the columns time,key,size. It needs `zstd`. Each trace of a family is the
newcomer in turn, and only the others contribute to the round. Gains over the built-in model are in points of hit ratio. The
change of origin time is that of a second replay, with the generated miss costs `web` of miss_costs.py.
"""

import argparse
import itertools
import json
import statistics
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from miss_costs import MIXES, draw_costs, read_keys

Words = list[str | Path]

FAMILIES = [
    ["tencent_ns1326", "tencent_ns3300", "tencent_ns3906", "tencent_ns5592"],
    ["cloudphysics_lib", "cloudphysics_w106"],
    ["arc_P3", "arc_P6"],
    ["cache2k_web07", "cache2k_web12"],
]
MAX_REQUESTS = 900_000

# A round needs this many. If a family has only one other trace, that is cut into as many parts.
PARTICIPANTS = 3

# The cache sizes, in percent of a trace's keys.
CACHE_PERCENTS = [1, 10]

# The requests that count, from the one that fills the cache: one minute and five minutes at 500 requests a second.
WINDOWS = [30_000, 150_000]

# The roster's line for an exact round, and for one with the manual's privacy settings.
PRIVACY = ["", "privacy = { noise = 2.0, epsilon = 8, delta = 1e-6 }"]


def requests_to_fill(keys: list[str], cache_size: int) -> int:
    """Returns the number of requests before the first eviction."""
    seen: set[str] = set()
    for number, key in enumerate(keys):
        seen.add(key)
        if len(seen) > cache_size:
            return number
    return len(keys)


class Experiment:
    """The files of one newcomer with one cache size."""

    def __init__(self, predis: Path, directory: Path, cache_percent: int) -> None:
        self.predis = predis
        self.directory = directory
        self.cache_percent = cache_percent
        self.signing_key: Words = ["--key", directory / "signing.key"]

    def run(self, *words: str | Path) -> Any:
        """Runs a command, and returns its JSON output."""
        return json.loads(subprocess.check_output([self.predis, *words, "--json"]))

    def write_trace(self, rows: list[str], header: str = "key") -> Path:
        """Writes the requests to a file, which replaces the previous one."""
        path = self.directory / "trace.csv"
        path.write_text("\n".join([header, *rows, ""]))
        return path

    def train(self, name: str, keys: list[str]) -> Path:
        """Returns a participant's own model."""
        model = self.directory / f"{name}.json"
        self.run("train", self.write_trace(keys), "--cache-size", f"{self.cache_percent}%", "--out", model, *self.signing_key)
        return model

    def federate(self, models: list[Path], privacy: str) -> Path:
        """Runs a round among new identities, and returns its model."""
        place = Path(tempfile.mkdtemp(dir=self.directory))
        keys = {model.stem: self.run("federate", "key", "--identity", place / model.stem)["key"] for model in models}
        entries = "".join(f'{name} = "{key}"\n' for name, key in keys.items())
        roster = place / "roster.toml"
        roster.write_text(f"threshold = {len(models)}\ncost_exponent = 1\n{privacy}\n[participants]\n{entries}")
        command: Words = [self.predis, "federate", "round", "1", "--roster", roster, "--exchange", place / "shared"]
        processes = []
        for model in models:
            own: Words = ["--identity", place / model.stem, "--model", model, "--out", place / model.name, *self.signing_key]
            processes.append(subprocess.Popen([*command, *own], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        for process in processes:
            output, _ = process.communicate()
            if process.returncode:
                raise SystemExit(f"the round has failed: {output}")
        return place / models[0].name

    def replay(self, trace: Path, cache_size: int, models: list[Path], field: str) -> list[float]:
        """Returns a field of the report: first with the built-in model, and then with each other one."""
        command: Words = ["replay", trace, "--cache-size", str(cache_size), "--policy", "learned"]
        starts: list[Words] = [["--model", model, "--online"] for model in models]
        return [self.run(*command, *start)["policies"][0][field] for start in [[], *starts]]

    def compare(self, keys: list[str], models: list[Path]) -> list[float]:
        """Returns each model's gain in each window, and then its change of origin time in the last one, in percent."""
        cache_size = len(set(keys)) * self.cache_percent // 100
        # Until the cache is full, all models have the same hits.
        filled = requests_to_fill(keys, cache_size)
        results = []
        for window in WINDOWS:
            requests = keys[: filled + window]
            built_in, *shared = self.replay(self.write_trace(requests), cache_size, models, "hit_ratio")
            results += [100 * (ratio - built_in) * len(requests) / (len(requests) - filled) for ratio in shared]

        rows = [f"{key},{cost:.2f}" for key, cost in zip(requests, draw_costs(requests, MIXES["web"]), strict=True)]
        (filling_s,) = self.replay(self.write_trace(rows[:filled], "key,cost"), cache_size, [], "origin_seconds")
        built_in, *shared = self.replay(self.write_trace(rows, "key,cost"), cache_size, models, "origin_seconds")
        return results + [100 * (seconds - built_in) / (built_in - filling_s) for seconds in shared]


def contributions(others: list[list[str]]) -> list[list[str]]:
    """Returns the traffic of each participant."""
    if len(others) >= PARTICIPANTS:
        return others
    length = len(others[0]) // PARTICIPANTS
    return [others[0][part * length : (part + 1) * length] for part in range(PARTICIPANTS)]


def measure(predis: Path, newcomer: list[str], others: list[list[str]], cache_percent: int) -> list[float]:
    """Returns the cells of one row."""
    with tempfile.TemporaryDirectory() as directory:
        experiment = Experiment(predis, Path(directory), cache_percent)
        own = [experiment.train(f"p{number}", keys) for number, keys in enumerate(contributions(others))]
        return experiment.compare(newcomer, [experiment.federate(own, privacy) for privacy in PRIVACY])


def cells(results: list[float]) -> str:
    """Formats the result of `measure`."""
    gains, changes = results[: -len(PRIVACY)], results[-len(PRIVACY) :]
    return " | ".join([*(f"{gain:+.2f}" for gain in gains), *(f"{change:+.1f} %" for change in changes)])


def main() -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=Path)
    parser.add_argument("traces", type=Path)
    args = parser.parse_args()
    columns = [f"{measured}, {kind}" for measured in ("1 min", "5 min", "Origin time") for kind in ("exact", "noise")]
    print(f"| Newcomer | Cache | {' | '.join(columns)} |\n|---|---:|{'---:|' * len(columns)}")
    rows = []
    for family in FAMILIES:
        keys = {trace: read_keys(args.traces / f"{trace}.csv.zst")[:MAX_REQUESTS] for trace in family}
        for newcomer, percent in itertools.product(family, CACHE_PERCENTS):
            others = [keys[trace] for trace in family if trace != newcomer]
            rows.append(measure(args.predis.resolve(), keys[newcomer], others, percent))
            print(f"| `{newcomer}` | {percent} % | {cells(rows[-1])} |", flush=True)
    for name, summary in (("Mean", statistics.mean), ("Median", statistics.median)):
        print(f"| {name} | | {cells([summary(column) for column in zip(*rows, strict=True)])} |")


if __name__ == "__main__":
    main()
