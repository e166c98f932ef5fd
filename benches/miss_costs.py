"""Replays real traces with generated miss costs, and prints how much origin time the weighting by cost saves.

usage: python3 benches/miss_costs.py PREDIS TRACES

TRACES is a directory of NAME.csv.zst files with the columns time,key,size. It needs `zstd`. The cache holds a tenth of the keys.
"""

import argparse
import itertools
import json
import random
import statistics
import subprocess
import tempfile
from pathlib import Path
from typing import Any

TRACES = ["arc_OLTP", "arc_P3", "cache2k_orm_night", "cloudphysics_w106", "scarab_recs_a"]
MAX_REQUESTS = 2_000_000

# The mean cost of a key in milliseconds, and the share of the keys that have it. It does not depend on the key's popularity.
MIXES = {"equal": {20: 1.0}, "web": {20: 0.8, 150: 0.15, 400: 0.05}, "model": {5: 0.95, 2000: 0.05}}

# Each miss takes its key's mean cost times a log-normal factor with this sigma.
NOISE = 0.5


def read_keys(path: Path) -> list[str]:
    """Returns the keys of a trace's first requests."""
    if not path.is_file():
        raise SystemExit(f"there is no trace {path}")
    with subprocess.Popen(["zstd", "-dc", path], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as zstd:
        return [row.split(",")[1] for row in itertools.islice(zstd.stdout or [], 1, 1 + MAX_REQUESTS)]


def draw_costs(keys: list[str], mix: dict[int, float]) -> list[float]:
    """Returns the cost of each request, in milliseconds."""
    chance = random.Random(1)
    distinct = list(dict.fromkeys(keys))
    means = dict(zip(distinct, chance.choices(list(mix), list(mix.values()), k=len(distinct)), strict=True))
    return [means[key] * chance.lognormvariate(0, NOISE) for key in keys]


def measure(predis: Path, keys: list[str], mix: dict[int, float]) -> list[float]:
    """Returns the change of origin time and of the hit ratio: first with a fixed exponent of 1, and then with the trainer."""
    with tempfile.NamedTemporaryFile("w", suffix=".csv") as trace:
        trace.write("key,cost\n")
        trace.writelines(f"{key},{cost:.2f}\n" for key, cost in zip(keys, draw_costs(keys, mix), strict=True))
        trace.flush()

        def replay(*flags: str) -> Any:
            size = ["--cache-size", str(len(set(keys)) // 10)]
            return json.loads(subprocess.check_output([predis, "replay", trace.name, *size, "--json", *flags]))

        plain, weighted = (replay("--policy", "learned", "--cost-exponent", power)["policies"][0] for power in ("0", "1"))
        trained = replay("--trainer")
    return [
        weighted["origin_seconds"] / plain["origin_seconds"] - 1,
        weighted["hit_ratio"] - plain["hit_ratio"],
        trained["origin_seconds_with_trainer"] / trained["origin_seconds_without_trainer"] - 1,
        trained["hit_ratio_with_trainer"] - trained["hit_ratio_without_trainer"],
    ]


def cells(changes: list[float]) -> str:
    """Formats the result of `measure`."""
    return " | ".join(f"{100 * time:+.1f} % ({100 * hits:+.2f})" for time, hits in (changes[:2], changes[2:]))


def main() -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=Path)
    parser.add_argument("traces", type=Path)
    args = parser.parse_args()
    keys = {trace: read_keys(args.traces / f"{trace}.csv.zst") for trace in TRACES}
    print("| Costs | Trace | With an exponent of 1 | With the trainer |\n|---|---|---:|---:|")
    for name, mix in MIXES.items():
        rows = []
        for trace in TRACES:
            rows.append(measure(args.predis, keys[trace], mix))
            print(f"| `{name}` | `{trace}` | {cells(rows[-1])} |", flush=True)
        print(f"| `{name}` | Mean | {cells([statistics.mean(column) for column in zip(*rows, strict=True)])} |", flush=True)


if __name__ == "__main__":
    main()
