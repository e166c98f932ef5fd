"""Archives data directories that a release has written, for test_released_data.py. Run it for each new release:

PYTHONPATH=tests:.ci/acceptance python -m durability.released_data PATH_TO_PREDIS
"""

import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

import types_lab
from harness import Lab

from .logs import compact

ARCHIVES = Path(__file__).with_name("released")
SETUPS = {
    "snapshot": ["standalone"],
    "log": ["standalone", "--appendonly", "yes", "--appendfsync", "always", "--save", ""],
    "server": ["server", "--partitions", 16],
}


def populate(node, database):
    """Writes keys of every type and encoding, and a function. A change here needs new archives of all releases."""
    with types_lab.Client(node.port) as client:
        client.must("SELECT", database)
        types_lab.populate(client, large=600)


def write_archive(lab, setup, path):
    node = lab.node(*SETUPS[setup]).start()
    populate(node, database=0)
    if setup == "log":
        # So the log has every type both in a snapshot and as changes.
        compact([node])
    populate(node, database=15)
    if setup == "log":
        node.kill()
    else:
        node.stop()
    with tarfile.open(path, "w:xz") as archive:
        archive.add(node.directory, ".")


def main(binary):
    version = subprocess.check_output([binary, "--version"], text=True).split()[1]
    (ARCHIVES / version).mkdir(parents=True, exist_ok=True)
    for setup in SETUPS:
        with tempfile.TemporaryDirectory() as directory:
            lab = Lab(binary, Path(directory))
            with lab.cleanup:
                write_archive(lab, setup, ARCHIVES / version / f"{setup}.tar.xz")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
