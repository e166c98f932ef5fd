"""Which replies to an INCR make client libraries send it again by themselves.

usage: repeats.py PREDIS [--clients DIR] [--only CLIENT ...] [--limit 15] [--json]

A node that carried a command out, and cannot promise it, must say so in words that no library repeats on: else one INCR
becomes two. Each library, with the settings it comes with, sends one INCR to a mock server that answers with an error,
or closes the connection; the mock counts how often it arrives. The mock is a plain Redis, then a cluster of one node.
The table has those counts; a plus stands where the client was still at it after --limit seconds.

The programs are in repeats/. Their libraries, the newest, are kept in --clients (by default a new folder each time);
what cannot be had there is skipped with a message. PREDIS is what all scripts are given, and is not used.
"""

import argparse
import concurrent.futures
import json
import os
import pathlib
import shutil
import socketserver
import subprocess
import sys
import threading

import lab

PROGRAMS = pathlib.Path(__file__).resolve().parent / "repeats"
# The error to an INCR; None closes the connection instead. The first is what Predis says (UNACKNOWLEDGED in
# proto/resp), the others are there to see that the mock would show a repetition.
REPLIES = {
    "AMBIGUOUS": "AMBIGUOUS The outcome is unknown: the command may or may not have been executed",
    "CLUSTERDOWN": "CLUSTERDOWN The cluster is down",
    "TRYAGAIN": "TRYAGAIN Multiple keys request during rehashing of slot",
    "LOADING": "LOADING Redis is loading the dataset in memory",
    "READONLY": "READONLY You can't write against a read only replica.",
    "MASTERDOWN": "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
    "ERR": "ERR something else",
    "closed": None,
}
MODES = ("plain", "cluster")
OK, NODE_ID = "OK", "0123456789abcdef0123456789abcdef01234567"


class Mock(socketserver.ThreadingTCPServer):
    """Enough of a Redis for libraries to get as far as an INCR."""

    daemon_threads = True

    def __init__(self, mode, answer):
        super().__init__(("127.0.0.1", 0), Conversation)
        self.port, self.clustered, self.answer = self.server_address[1], mode == "cluster", answer
        self.lock, self.sent = threading.Lock(), 0

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def reply(self, words):
        """The reply to a command that is not INCR."""
        name, *rest = words
        if name == "CLUSTER" and self.clustered:
            return self.cluster(rest[0].upper())
        if name == "CLIENT" and rest[0].upper() in ("SETINFO", "SETNAME"):
            return OK
        if name == "COMMAND":
            about = [["write", "denyoom", "fast"], 1, 1, 1, ["@write", "@string", "@fast"], [], [], []]
            return [["incr", 2, *about], ["incrby", 3, *about]]
        if name == "INFO":
            return f"redis_version:7.4.0\r\ncluster_enabled:{self.clustered:d}\r\nrole:master\r\nloading:0\r\n".encode()
        known = ("AUTH", "SELECT", "READONLY", "READWRITE")
        return {"PING": "PONG", **dict.fromkeys(known, OK)}.get(name, ValueError(f"ERR unknown command '{name}'"))

    def hello(self, protocol):
        """What HELLO tells."""
        mode = "cluster" if self.clustered else "standalone"
        return {b"server": b"redis", b"version": b"7.4.0", b"proto": protocol, b"id": 1, b"mode": mode.encode(),
                b"role": b"master", b"modules": []}

    def cluster(self, question):
        """One node has all the slots."""
        last, host = lab.SLOTS - 1, b"127.0.0.1"
        if question == "SLOTS":
            return [[0, last, [host, self.port, NODE_ID.encode(), []]]]
        if question == "SHARDS":
            node = {b"id": NODE_ID.encode(), b"port": self.port, b"ip": host, b"endpoint": host, b"role": b"master",
                    b"replication-offset": 0, b"health": b"online"}
            return [{b"slots": [0, last], b"nodes": [node]}]
        if question == "NODES":
            return f"{NODE_ID} 127.0.0.1:{self.port}@{self.port} myself,master - 0 0 1 connected 0-{last}\n".encode()
        if question == "INFO":
            return f"cluster_state:ok\r\ncluster_slots_assigned:{lab.SLOTS}\r\ncluster_known_nodes:1\r\n".encode()
        return ValueError(f"ERR unknown subcommand '{question}'")


class Conversation(socketserver.StreamRequestHandler):
    """One connection to the mock."""

    def handle(self):
        """Answers until the client has gone, or is to be left alone."""
        protocol = 2
        try:
            while words := self.command():
                name = words[0] = words[0].upper()
                # redis-py sends INCRBY.
                if name in ("INCR", "INCRBY"):
                    with self.server.lock:
                        self.server.sent += 1
                    if self.server.answer is None:
                        return
                    reply = ValueError(self.server.answer)
                elif name == "HELLO":
                    protocol = int(words[1]) if words[1:] else protocol
                    reply = self.server.hello(protocol)
                else:
                    reply = self.server.reply(words)
                self.wfile.write(encoded(reply, protocol))
        except OSError:
            pass

    def command(self):
        """The words of the next command; None at the end."""
        head = self.rfile.readline()
        words = []
        for _ in range(int(head[1:]) if head else 0):
            size = int(self.rfile.readline()[1:])
            words.append(self.rfile.read(size + 2)[:-2].decode())
        return words or None


def encoded(value, protocol):
    """A reply as bytes; an exception is an error, and text a simple string."""
    if isinstance(value, ValueError):
        return f"-{value}\r\n".encode()
    if isinstance(value, str):
        return f"+{value}\r\n".encode()
    if isinstance(value, int):
        return b":%d\r\n" % value
    if isinstance(value, bytes):
        return b"$%d\r\n%s\r\n" % (len(value), value)
    if isinstance(value, dict):
        head = b"%%%d\r\n" % len(value) if protocol == 3 else b"*%d\r\n" % (2 * len(value))
        value = [part for pair in value.items() for part in pair]
    else:
        head = b"*%d\r\n" % len(value)
    return head + b"".join(encoded(part, protocol) for part in value)


class Missing(Exception):
    """What a client needs and cannot be had here."""


def get(*command, folder):
    """Has a package manager bring something."""
    if not shutil.which(command[0]):
        raise Missing(f"there is no {command[0]}")
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=600, check=False)
    if done.returncode != 0:
        raise Missing(f"{' '.join(map(str, command[:3]))}: {(done.stderr.strip() or done.stdout.strip())[-400:]}")


def build(*command, folder):
    """Compiles a program of ours, which is to succeed."""
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=1200, check=False)
    if done.returncode != 0:
        raise lab.Failed(f"{' '.join(command)}: {done.stderr[-2000:]}")


def get_python(folder, package, _):
    """A package from PyPI, never built here."""
    get(sys.executable, "-m", "pip", "install", "--quiet", "--only-binary", ":all:", "--target", ".", package, folder=folder)


def get_node(folder, package, _):
    """A package from the npm registry."""
    get("node", "--version", folder=folder)
    get("npm", "install", "--no-audit", "--no-fund", "--prefix", ".", package, folder=folder)


def get_go(folder, package, program):
    """A module, and the program that uses it; without C, for which there may be no compiler."""
    shutil.copytree(PROGRAMS / program, folder, dirs_exist_ok=True)
    get("go", "get", f"{package}@latest", folder=folder)
    build("env", "CGO_ENABLED=0", "go", "build", "-o", "client", ".", folder=folder)


def get_rust(folder, _, program):
    """A crate, and the program that uses it; a copy, since the settings of this workspace are not for it."""
    shutil.copytree(PROGRAMS / program, folder, dirs_exist_ok=True)
    get("cargo", "fetch", folder=folder)
    build("cargo", "build", "--release", "--target-dir", "target", folder=folder)


# How to get it, its name there, and the program.
CLIENTS = {
    "redis-py": (get_python, "redis", "redis_py.py"),
    "valkey-glide": (get_python, "valkey-glide", "valkey_glide.py"),
    "ioredis": (get_node, "ioredis", "ioredis.js"),
    "node-redis": (get_node, "redis", "node_redis.js"),
    "go-redis": (get_go, "github.com/redis/go-redis/v9", "go_redis"),
    "redis-rs": (get_rust, "redis", "redis_rs"),
}


def prepared(client, clients):
    """The command that runs a client's program, once its library is there."""
    how, package, program = CLIENTS[client]
    folder, unfinished = clients / client, clients / f"{client}.unfinished"
    if not folder.exists():
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.mkdir(parents=True)
        how(unfinished, package, program)
        unfinished.rename(folder)
    return {
        get_python: ["env", f"PYTHONPATH={folder}", sys.executable, PROGRAMS / program],
        get_node: ["env", f"NODE_PATH={folder / 'node_modules'}", "node", PROGRAMS / program],
        get_go: [folder / "client"],
        get_rust: [folder / "target" / "release" / "redis_rs"],
    }[how]


def attempt(command, mode, answer, limit_s):
    """One INCR: how often it was sent, whether the client was through with it in time, its version and last words."""
    with Mock(mode, answer) as mock:
        try:
            done = subprocess.run(
                [*command, str(mock.port), mode], capture_output=True, text=True, timeout=limit_s, check=False,
            )
            said = (done.stdout.strip() or done.stderr.strip()).splitlines() or [""]
            return {"sent": mock.sent, "ended": True, "version": said[0], "heard": said[-1]}
        except subprocess.TimeoutExpired:
            return {"sent": mock.sent, "ended": False, "version": "?", "heard": "nothing in time"}


def prepare(checks, clients, names):
    """The commands of those that can be had, and what the others lack."""
    commands, skipped = {}, {}
    for name in names:
        try:
            commands[name] = prepared(name, clients)
        except (Missing, subprocess.TimeoutExpired) as missing:
            skipped[name] = str(missing)
            print(f"skipped {name}: {missing}", flush=True)
        except lab.Failed as failure:
            checks.that(False, f"{name}: {failure}")
    return commands, skipped


def ask(commands, limit_s):
    """Every client about every reply in both modes: the rows of the table."""
    # Most of the time they wait.
    with concurrent.futures.ThreadPoolExecutor(4 * (os.cpu_count() or 1)) as pool:
        under_way = [
            (name, mode, {reply: pool.submit(attempt, command, mode, answer, limit_s) for reply, answer in REPLIES.items()})
            for name, command in commands.items() for mode in MODES
        ]
        return [
            {"client": name, "mode": mode, "replies": {reply: one.result() for reply, one in row.items()}}
            for name, mode, row in under_way
        ]


def main():
    """Asks them, prints the table and judges it."""
    parser = argparse.ArgumentParser()
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--clients", type=lambda path: pathlib.Path(path).resolve())
    parser.add_argument("--only", nargs="*", choices=list(CLIENTS), default=list(CLIENTS))
    parser.add_argument("--limit", type=float, default=15.0)
    parser.add_argument("--json", action="store_true")
    args = parser.parse_args()
    output = sys.stdout
    if args.json:
        # All else that is said.
        sys.stdout = sys.stderr
    checks = lab.Checks("repeats")
    with lab.workplace("repeats") as folder:
        commands, skipped = prepare(checks, args.clients or folder, args.only)
        rows = ask(commands, args.limit)
        for row in rows:
            who, reply = f"{row['client']}, {row['mode']}", row["replies"]["AMBIGUOUS"]
            checks.that(reply["sent"] == 1 and reply["ended"], f"{who}: sent {reply['sent']} times on AMBIGUOUS")
            checks.that("The outcome is unknown" in reply["heard"], f"{who}: its user heard {reply['heard']!r}")
        seen = any(row["replies"]["CLUSTERDOWN"]["sent"] > 1 for row in rows)
        checks.that(seen, "no client repeated on CLUSTERDOWN, as some do: this check sees nothing")
        if args.json:
            print(json.dumps({"rows": rows, "skipped": skipped}), file=output)
        else:
            print(f"| client | mode | {' | '.join(REPLIES)} |\n|---|---|{'---:|' * len(REPLIES)}")
            for row in rows:
                counts = [f"{reply['sent']}{'' if reply['ended'] else '+'}" for reply in row["replies"].values()]
                print(f"| {row['client']} {row['replies']['AMBIGUOUS']['version']} | {row['mode']} | {' | '.join(counts)} |")
        checks.finish(f"{len(rows)} rows, {len(skipped)} clients skipped")


if __name__ == "__main__":
    main()
