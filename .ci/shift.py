#!/usr/bin/env python3
"""Measures how `learned` recovers when the workload switches from one trace to another.

usage: .ci/shift.py target/release/predis TRACES

For each ordered pair of five traces, a cache of 10,000 objects serves 600,000 requests of the first and then the second. The
table compares `learned` with LRU over the next 50,000 requests, and with a cache that started empty over the next 400,000.
"""

import argparse
import itertools
import json
import subprocess
import tempfile
from pathlib import Path
from statistics import mean

TRACES = ("arc_OLTP", "arc_P3", "cache2k_orm_night", "cloudphysics_w106", "scarab_recs_a")
BEFORE, EARLY, LATE = 600_000, 50_000, 400_000


def read_keys(folder: Path, name: str) -> list[str]:
    """Returns the first keys of a trace, with a prefix that keeps them apart from those of other traces."""
    command = ["zstd", "-dc", str(folder / f"{name}.csv.zst")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as zstd:
        rows = itertools.islice(zstd.stdout or [], 1, BEFORE + 1)
        return [f"{TRACES.index(name)}:{row.split(',')[1]}" for row in rows]


def count_hits(predis: str, keys: list[str], policy: str) -> float:
    """Replays the keys under a policy, and returns the number of hits."""
    with tempfile.TemporaryDirectory() as folder:
        trace = Path(folder, "trace.csv")
        trace.write_text("\n".join(["key", *keys, ""]), encoding="utf-8")
        flags = ["--cache-size", "10000", "--partitions", "256", "--policy", policy, "--json"]
        report = json.loads(subprocess.check_output([predis, "replay", str(trace), *flags]))
    return float(report["policies"][0]["hit_ratio"]) * len(keys)


def main() -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("predis")
    parser.add_argument("traces", type=Path)
    args = parser.parse_args()
    keys = {name: read_keys(args.traces, name) for name in TRACES}
    learned_before = {name: count_hits(args.predis, keys[name], "learned") for name in TRACES}
    lru_before = {name: count_hits(args.predis, keys[name], "lru") for name in TRACES}
    fresh = {name: count_hits(args.predis, keys[name][:LATE], "learned") for name in TRACES}

    print("| first | second | points ahead of LRU, early | points ahead of an empty cache, late |\n|---|---|---:|---:|")
    early: list[float] = []
    late: list[float] = []
    for first, second in itertools.permutations(TRACES, 2):
        short = keys[first] + keys[second][:EARLY]
        lru_hits = count_hits(args.predis, short, "lru") - lru_before[first]
        early_hits = count_hits(args.predis, short, "learned") - learned_before[first]
        late_hits = count_hits(args.predis, keys[first] + keys[second][:LATE], "learned") - learned_before[first]
        early.append(100 * (early_hits - lru_hits) / EARLY)
        late.append(100 * (late_hits - fresh[second]) / LATE)
        print(f"| {first} | {second} | {early[-1]:+.2f} | {late[-1]:+.2f} |", flush=True)
    for name, points in ("early", early), ("late", late):
        print(f"{name}: mean {mean(points):+.2f}, lowest {min(points):+.2f}, highest {max(points):+.2f}")


if __name__ == "__main__":
    main()
