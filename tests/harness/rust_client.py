"""Builds and drives the programs in tests/client, which use the Rust client beside other projects' crates."""

import subprocess
from pathlib import Path

from .nodes import address
from .waiting import wait_until

ROOT = Path(__file__).parent.parent.parent
TARGET = ROOT / "target"


def build_program(name):
    """Returns the path of the program's release build. The first build takes several minutes."""
    manifest = ROOT / "tests/client/Cargo.toml"
    command = ["cargo", "build", "--quiet", "--release", "--locked", "--bins", "--manifest-path", manifest]
    subprocess.run([*command, "--target-dir", TARGET], check=True)
    return TARGET / "release" / name


class Shell:
    """One Rust client, driven through the program `shell`."""

    def __init__(self, lab, seed):
        program = build_program("shell")
        self.process = lab.spawn("shell", program, address(seed.grpc_port), stdin=subprocess.PIPE, text=True)
        self.output = lab.directory / "shell.log"
        self.started = 0

    def start(self, request):
        """Starts an operation, and returns its id."""
        self.started += 1
        print(self.started, request, file=self.process.stdin, flush=True)
        return self.started

    def results(self, operation):
        """Returns what an operation has printed so far."""
        lines = (line.partition(" ") for line in self.output.read_text().split("\n")[:-1])
        return [result for number, _, result in lines if number == str(operation)]

    def wait(self, operation):
        """Returns the first result of an operation."""
        return wait_until(lambda: self.results(operation), f"operation {operation} has a result", interval=0.005)[0]

    def run(self, request):
        return self.wait(self.start(request))
