#!/usr/bin/env python3
"""Scores `predis ops detect` on the Numenta Anomaly Benchmark, by its own scorer. usage: anomalies.py PREDIS NAB-CHECKOUT"""

import json
import subprocess
import sys
from pathlib import Path

STANDARD = {"tpWeight": 1.0, "fnWeight": 1.0, "fpWeight": 0.11}


def score(nab: Path, detect) -> list:
    """Of all files, of every other one from the first, and of the rest; `detect` gives a file's anomalous rows."""
    sys.path.insert(0, str(nab))
    from nab.sweeper import Sweeper

    files = []
    for name, windows in sorted(json.loads((nab / "labels/combined_windows.json").read_text()).items()):
        times = [line[:19] for line in (nab / "data" / name).read_text().splitlines()[1:]]
        found, limits = set(detect(nab / "data" / name)), [(begin[:19], end[:19]) for begin, end in windows]
        marks = [float(row in found) for row in range(len(times))]
        _, scored = Sweeper(0.15, STANDARD).scoreDataSet(times, marks, limits, name, 1.0)
        files.append((scored.score, len(windows)))
    sums = [map(sum, zip(*some)) for some in (files, files[::2], files[1::2])]
    return [100 * (raw + windows) / (2 * windows) for raw, windows in sums]


def by_predis(path: Path) -> list:
    return [one["row"] for one in json.loads(subprocess.check_output([sys.argv[1], "ops", "detect", "--json", path]))]


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    print("standard profile: {:.1f}; tuned on {:.1f}, never seen {:.1f}".format(*score(Path(sys.argv[2]), by_predis)))
