"""Counts the instructions that a GET takes for users with and without ACL rules, in `predis standalone` and in Redis.

usage: PYTHONPATH=tests:.ci/acceptance target/tests/venv/bin/python benches/acl.py PREDIS REDIS_SERVER

The whole process runs under callgrind. Commands are sent in pipelines of 16, and each figure is the lowest of the rounds, because
a server's timers can only add to a count.
"""

import argparse
import re
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import redis  # type: ignore[import-not-found]

from harness import wait_until  # type: ignore[import-not-found]
from harness.ports import reserve_port  # type: ignore[import-not-found]

COMMANDS = 64_000
DEPTH = 16
ROUNDS = 5
KEY = "app:99:key"

# Only the last of the patterns matches the key.
USERS = {
    "default user": None,
    "user without restrictions": ["~*", "&*", "+@all"],
    "100 prefixes": ["+@all", *(f"~app:{number}:*" for number in range(100))],
    "100 patterns that begin with *": ["+@all", *(f"~*:{number}:*" for number in range(100))],
}


class Server:
    """A server under callgrind."""

    def __init__(self, stack: ExitStack, command: list[str]) -> None:
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.port = reserve_port(stack)
        valgrind = ["valgrind", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={self.directory}/counts"]
        flags = ["--bind", "127.0.0.1", "--port", str(self.port), "--dir", str(self.directory), "--save", ""]
        self.process = subprocess.Popen([*valgrind, *command, *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)
        self.admin = redis.Redis("127.0.0.1", self.port)
        wait_until(lambda: self.admin.set(KEY, "value"), "the server has started")
        self.control("--instr=on")

    def control(self, option: str) -> None:
        """Sends an order to callgrind."""
        subprocess.run(["callgrind_control", option, str(self.process.pid)], check=True, capture_output=True)

    def connect(self, rules: list[str] | None) -> Any:
        """Returns a connection of a user with these rules, or of the default user."""
        if rules is None:
            return redis.Connection(host="127.0.0.1", port=self.port)
        self.admin.execute_command("ACL", "SETUSER", "measured", "reset", "on", ">secret", *rules)
        return redis.Connection(host="127.0.0.1", port=self.port, username="measured", password="secret")

    def count(self, connection: Any) -> float:
        """Returns the instructions for each GET of one round."""
        pipeline = connection.pack_commands([("GET", KEY)] * DEPTH)
        self.control("--zero")
        for _ in range(COMMANDS // DEPTH):
            connection.send_packed_command(pipeline)
            assert [connection.read_response() for _ in range(DEPTH)] == [b"value"] * DEPTH
        self.control("--dump")
        newest = max(self.directory.glob("counts.*"), key=lambda path: int(path.suffix[1:]))
        return int(re.findall(r"^(?:summary|totals): (\d+)", newest.read_text(), re.MULTILINE)[-1]) / COMMANDS


def measure(command: list[str]) -> list[float]:
    """Returns a server's figure for each of the users."""
    with ExitStack() as stack:
        server = Server(stack, command)
        return [min(server.count(connection) for _ in range(ROUNDS)) for connection in map(server.connect, USERS.values())]


def main() -> None:
    """Prints a table in Markdown."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis")
    parser.add_argument("redis_server")
    arguments = parser.parse_args()
    columns = [measure([arguments.predis, "standalone"]), measure([arguments.redis_server])]
    print("| Instructions for each GET | Predis | Redis |\n|---|---:|---:|")
    for name, ours, theirs in zip(USERS, *columns, strict=True):
        print(f"| {name} | {ours:,.0f} | {theirs:,.0f} |")


if __name__ == "__main__":
    main()
