#!/usr/bin/env python3
"""Prints the tables of docs/learning.md from a folder of traces.

    .ci/learning.py target/release/predis TRACES

For each trace, with caches of 1 % and 10 % of its keys in 256 partitions: how much of the gap between LRU and the optimum each
policy closes, and how far the shadows beside `learned` are from full replays.
"""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import mean, median

# The settings of `learned` were chosen on these.
TUNED = {"arc_OLTP", "arc_P3", "cache2k_orm_night", "cloudphysics_w106", "scarab_recs_a"}
SHADOWS = ("lru", "s3fifo", "learned", "lfu")


def replay(binary: str, trace: Path, size: str, *more: str) -> dict[str, dict]:
    command = [binary, "replay", str(trace), "--cache-size", size, "--partitions", "256", "--json", *more]
    return {row["policy"]: row for row in json.loads(subprocess.check_output(command))["policies"]}


def cell(binary: str, trace: Path, size: str) -> dict:
    rows = replay(binary, trace, size, "--policy", "lru,lfu,s3fifo,learned,belady")
    rows["guarded"] = replay(binary, trace, size, "--policy", "learned", "--shadows")["learned"]
    hits = {name: row["hit_ratio"] for name, row in rows.items()}
    shadows = rows["guarded"]["shadows"]
    gap = max(hits["belady"] - hits["lru"], 1e-9)
    return shadows | {
        "trace": trace.name.split(".")[0],
        "size": size,
        "closed": [(hits[name] - hits["lru"]) / gap for name in ("s3fifo", "learned", "guarded")],
        "ahead": 100 * (hits["guarded"] - hits["s3fifo"]),
        "off": [100 * abs(shadows["hit_ratios"][name] - hits[name]) for name in SHADOWS],
    }


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    binary, traces = sys.argv[1], sorted(Path(sys.argv[2]).glob("*.csv.zst"))
    with ThreadPoolExecutor(2) as pool:
        cells = list(pool.map(lambda of: cell(binary, *of), [(trace, size) for trace in traces for size in ("1%", "10%")]))
    print("| trace | cache | s3fifo | learned | guarded | points ahead | takeovers | drifts | share | shadows off |")
    print("|---|" + "---:|" * 9)
    for of in cells:
        closed = " | ".join(f"{closed:.3f}" for closed in of["closed"])
        counts = f"{len(of['takeovers'])} | {len(of['drifts'])} | {of['share_of_keys']}"
        print(f"| {of['trace']} | {of['size']} | {closed} | {of['ahead']:+.2f} | {counts} | {max(of['off']):.2f} |")
    for name, is_tuned in ("tuned on", True), ("never seen", False):
        some = [of for of in cells if (of["trace"] in TUNED) == is_tuned]
        closed = ", ".join(f"{mean(all):.3f} (lowest {min(all):.3f})" for all in zip(*(of["closed"] for of in some)))
        print(f"{name}: {closed}; ahead of s3fifo in {sum(of['ahead'] > 0 for of in some)} of {len(some)}")
    for name, off in zip(SHADOWS, zip(*(of["off"] for of in cells if of["share_of_keys"] < 1))):
        print(f"sampled shadows of {name} are off by {median(off):.2f} points in the median, {max(off):.2f} at most, of {len(off)}")


if __name__ == "__main__":
    main()
