"""Builds the programs in tests/client, which use the Rust client beside other projects' crates."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).parent.parent.parent
TARGET = ROOT / "target"


def build_program(name):
    """Returns the path of the program's release build. The first build takes several minutes."""
    manifest = ROOT / "tests/client/Cargo.toml"
    command = ["cargo", "build", "--quiet", "--release", "--locked", "--bins", "--manifest-path", manifest]
    subprocess.run([*command, "--target-dir", TARGET], check=True)
    return TARGET / "release" / name
