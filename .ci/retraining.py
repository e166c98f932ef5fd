#!/usr/bin/env python3
"""Prints the table of docs/guides/retraining.md: what the trainer adds to the hit ratio on real traces.

usage: retraining.py PREDIS TRACES [WORKLOAD ...]

TRACES is a directory of NAME.csv.zst files with the columns time,key,size. Each workload is replayed by
`predis replay --trainer` on a cache of 10,000 objects. WORKLOAD selects those whose description contains the text.
It needs `zstd`.
"""

import argparse
import collections
import itertools
import json
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

CACHE_OBJECTS = 10_000


@dataclass(frozen=True)
class Workload:
    """Traces that take turns. Each continues where its previous turn ended, and starts again when it runs out."""

    description: str
    traces: tuple[str, ...]
    turns: int
    requests_per_turn: int


WORKLOADS = [
    Workload("`arc_OLTP`", ("arc_OLTP",), 1, 900_000),
    Workload("`arc_P3`", ("arc_P3",), 1, 2_000_000),
    Workload("`cache2k_orm_night`", ("cache2k_orm_night",), 1, 2_000_000),
    Workload("`cloudphysics_w106`", ("cloudphysics_w106",), 1, 2_000_000),
    Workload("`scarab_recs_a`", ("scarab_recs_a",), 1, 600_000),
    Workload("`arc_OLTP`, then `scarab_recs_a`", ("arc_OLTP", "scarab_recs_a"), 2, 600_000),
    Workload("`scarab_recs_a`, then `cloudphysics_w106`", ("scarab_recs_a", "cloudphysics_w106"), 2, 600_000),
    Workload("`cache2k_orm_night`, then `arc_OLTP`", ("cache2k_orm_night", "arc_OLTP"), 2, 600_000),
    Workload("Three days: `arc_OLTP` by day, `cache2k_orm_night` by night", ("arc_OLTP", "cache2k_orm_night"), 6, 450_000),
    Workload("Three days: `scarab_recs_a` by day, `arc_P3` by night", ("scarab_recs_a", "arc_P3"), 6, 450_000),
]


def keys(path: Path) -> Iterator[str]:
    """Yields a trace's keys without end. They are prefixed with its name, so that two traces share no key."""
    if not path.is_file():
        raise SystemExit(f"there is no trace {path}")
    prefix = path.name.partition(".")[0]
    while True:
        with subprocess.Popen(["zstd", "-dc", path], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as zstd:
            rows = itertools.islice(zstd.stdout or [], 1, None)
            yield from (f"{prefix}:{row.split(',')[1]}" for row in rows)
        if zstd.returncode:
            raise SystemExit(f"zstd cannot read {path}")


def replay(predis: str, folder: Path, workload: Workload) -> Any:
    """Writes the workload to a temporary trace, and returns the report of `predis replay --trainer`."""
    sources = [keys(folder / f"{name}.csv.zst") for name in workload.traces]
    with tempfile.NamedTemporaryFile("w", suffix=".csv") as trace:
        trace.write("key\n")
        for source in itertools.islice(itertools.cycle(sources), workload.turns):
            trace.writelines(f"{key}\n" for key in itertools.islice(source, workload.requests_per_turn))
        trace.flush()
        command = [predis, "replay", trace.name, "--cache-size", str(CACHE_OBJECTS), "--trainer", "--json"]
        return json.loads(subprocess.check_output(command))


def main() -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis")
    parser.add_argument("traces", type=Path)
    parser.add_argument("workloads", nargs="*")
    args = parser.parse_args()

    print("| Workload | Requests | Without the trainer | With it | Gain in points | Candidates | Promoted |")
    print("|---|" + "---:|" * 6)
    submitted: collections.Counter[str] = collections.Counter()
    promoted: collections.Counter[str] = collections.Counter()
    for workload in WORKLOADS:
        if args.workloads and not any(text in workload.description for text in args.workloads):
            continue
        report = replay(args.predis, args.traces, workload)
        kinds = [retraining["kind"] for retraining in report["retrainings"] if retraining["result"] != "not_better"]
        winners = [retraining["kind"] for retraining in report["retrainings"] if retraining["result"] == "promoted"]
        submitted.update(kinds)
        promoted.update(winners)
        without, with_trainer = report["hit_ratio_without_trainer"], report["hit_ratio_with_trainer"]
        ratios = f"{100 * without:.2f} % | {100 * with_trainer:.2f} % | {100 * (with_trainer - without):+.2f}"
        print(f"| {workload.description} | {report['requests']:,} | {ratios} | {len(kinds)} | {len(winners)} |", flush=True)
    print()
    for kind, count in submitted.most_common():
        print(f"{kind}: submitted {count}, promoted {promoted[kind]}")


if __name__ == "__main__":
    main()
