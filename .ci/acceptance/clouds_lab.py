"""What the parts of `clouds.py` share: tools, servers, and containers made of a chroot and a network namespace.

As a program, `clouds_lab.py ROOT WORD ...` runs a command in the container at ROOT.
"""

import contextlib
import itertools
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import sys

import hostile_net
import lab

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
DEPLOY = REPOSITORY / "deploy"
NAME = "acme-corp-predis"
USER = 65532
ENTER = [sys.executable, str(pathlib.Path(__file__).resolve())]
NUMBERS = itertools.count(1)
KEYS = [f"key:{number}" for number in range(500)]


def attempt(*words, feed="", limit_s=400):
    """Runs a command, whatever comes of it."""
    return subprocess.run(list(map(str, words)), input=feed, capture_output=True, text=True, timeout=limit_s, check=False)


def run(*words, **how):
    """Runs a command that has to succeed; what it printed."""
    done = attempt(*words, **how)
    if done.returncode:
        raise lab.Failed(f"{' '.join(map(str, words))[:200]}: {done.stdout[-1500:]}{done.stderr[-2000:]}")
    return done.stdout


def deploy(predis, folder, *words):
    """`predis deploy` for acme-corp; its answer."""
    return json.loads(run(predis, "deploy", "--customer-id", "acme-corp", "--out", folder, "--json", *words))


@contextlib.contextmanager
def serving(folder, program, *words):
    """A server, for the length of the block."""
    process = lab.Process(program, words, folder / f"{program}.out")
    with lab.running([process]):
        process.start()
        yield process


def stub(folder, name, text):
    """A bash script in the folder's `bin`."""
    (folder / "bin").mkdir(parents=True, exist_ok=True)
    (folder / "bin" / name).write_text(f"#!/bin/bash\n{text}\n")
    (folder / "bin" / name).chmod(0o755)


def client(folder, host, port=6380):
    """A connection as the user app, which has checked the host's name."""
    made = lab.Resp(port, tls=ssl.create_default_context(cafile=folder / "acme-corp/certs/ca.crt"), host=host)
    made.call("AUTH", "app", (folder / "acme-corp/tokens/app.token").read_text().strip())
    return made


def fill(folder, host):
    """Whether all of KEYS could be set."""
    with client(folder, host) as one:
        return set(one.pipeline([("SET", key, key) for key in KEYS])) == {"OK"}


def is_filled(folder, host):
    """Whether they are all there."""
    with client(folder, host) as one:
        return one.pipeline([("GET", key) for key in KEYS]) == [key.encode() for key in KEYS]


def ctl(predis, folder, host, *words):
    """`predis ctl` as the admin; its answer."""
    files = ["--tls-authority", folder / "acme-corp/certs/ca.crt", "--token-file", folder / "acme-corp/tokens/admin.token"]
    return json.loads(run(predis, "ctl", "--json", "--addr", f"{host}:7379", *files, *words))


class Containers:
    """The image's files, and one list of names for the containers and for this script."""

    def __init__(self, predis, folder):
        self.folder, self.hosts = folder, folder.parent / "hosts"
        run(DEPLOY / "rootfs.sh", predis, folder / "image")
        os.link(self.hosts, folder / "image/system/etc/hosts")

    def name(self, pairs):
        """Has these (address, name) resolve, and no others."""
        # Of one length, so that no reader finds it empty.
        with open(self.hosts, "r+", encoding="ascii") as file:
            lines = [f"{address} {name}\n" for address, name in [("127.0.0.1", "localhost"), *pairs]]
            file.write("".join(lines).ljust(4000, "\n"))

    def make(self, name):
        """Gives a container a new address; (its root, the address). Its files stay from the time before."""
        root, place = self.folder / "roots" / name, hostile_net.Place(next(NUMBERS), False)
        if not root.exists():
            shutil.copytree(self.folder / "image/system", root, copy_function=os.link)
            (root / "proc").mkdir()
            (root / "dev").mkdir()
            (root / "dev/stdin").symlink_to("/proc/self/fd/0")
        (root / "network").write_text(place.name)
        return root, place.host


def enter(root, words):
    """Becomes a command in a container, with the image's variables and those of its file `env`."""
    env = {"PATH": "/usr/bin", "PREDIS_DATA_DIR": "/data"}
    env.update(line.split("=", 1) for line in (root / "env").read_text().splitlines())
    # As runc does.
    if pathlib.Path("/dev/stdin").is_fifo():
        os.fchown(0, USER, USER)
    network = ["ip", "netns", "exec", (root / "network").read_text()]
    rest = [shutil.which("unshare"), "--mount-proc", f"--root={root}", f"--setuid={USER}", f"--setgid={USER}"]
    os.execve(shutil.which("ip"), network + rest + words, env)


if __name__ == "__main__":
    enter(pathlib.Path(sys.argv[1]), sys.argv[2:])
