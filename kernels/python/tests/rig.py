"""Nodes for the tests. PREDIS_TESTED names the binary, and the driver is whichever is found: .ci/python sets up both."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
import unittest

import predis_local
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

PREDIS = os.environ.pop("PREDIS_TESTED")
MIB = 1 << 20
LIMIT_S = 60
DEVICE = ("--device", "cuda:0", "--device-memory", "128mb")


def until(what, look):
    """Calls `look` until it answers something true, which is returned."""
    end = time.monotonic() + LIMIT_S
    while not (seen := look()):
        if time.monotonic() > end:
            raise AssertionError(f"{what}: not after {LIMIT_S} s")
        time.sleep(0.01)
    return seen


def python(*args):
    """Runs a program that is to succeed; what it prints."""
    return subprocess.run([sys.executable, *args], stdout=subprocess.PIPE, text=True, timeout=LIMIT_S, check=True).stdout


class Node:
    """A cluster of one, on ports that the system chooses. `cleanup` is given what ends it."""

    def __init__(self, cleanup, *more, path=None, emulator=""):
        folder = tempfile.TemporaryDirectory(prefix="predis-python-")
        cleanup(folder.cleanup)
        self.folder, self.cleanup = pathlib.Path(folder.name), cleanup
        self.path = str(path or self.folder / "socket")
        self.token = self.addresses = self.store = None
        args = [PREDIS, "server", "--bootstrap", "--partitions", "16", "--data-dir", self.folder / "data"]
        args += ["--listen", "127.0.0.1:0", "--grpc", "127.0.0.1:0", "--metrics", "127.0.0.1:0"]
        # A long lease, which a busy machine does not let lapse.
        args += ["--round-trip-ms", "500"]
        args += ["--log", "info,openraft=off", "--log-format", "json", "--unixsocket", self.path, *more]
        with open(self.folder / "log", "wb") as log:
            env = {**os.environ, "CUDA_EMULATOR": emulator}
            self.child = subprocess.Popen(args, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env, umask=0)
        cleanup(self.kill)

    def ready(self):
        """Waits until it serves every slot."""
        def logged(message):
            assert self.child.poll() is None, self.log()
            return next((line for line in self.log().split("\n")[:-1] if f'"message":"{message}"' in line), None)

        def serves():
            try:
                return self.store.mget(list(range(200)))
            except redis.RedisError:
                return None

        self.addresses = json.loads(until("it listens", lambda: logged("listening")))["fields"]
        until("it serves", lambda: logged("serving"))
        if (token := self.folder / "data/admin.token").exists():
            self.token = token.read_text().strip()
        self.store = self.connect(self.token)
        until("it serves every slot", serves)
        return self

    def connect(self, token=None):
        """An ordinary client on its socket, which repeats nothing."""
        store = redis.Redis(unix_socket_path=self.path, password=token, socket_timeout=LIMIT_S, retry=Retry(NoBackoff(), 0))
        self.cleanup(store.close)
        return store

    def ctl(self, *words):
        """`predis ctl` as the admin."""
        args = [PREDIS, "ctl", "--addr", self.addresses["grpc"], "--token-file", self.folder / "data/admin.token", *words]
        done = subprocess.run(args, capture_output=True, timeout=LIMIT_S, check=False)
        assert done.returncode == 0, done.stderr

    def info(self, field):
        return self.store.info("device")[field]

    def log(self):
        return (self.folder / "log").read_text()

    def kill(self):
        self.child.kill()
        self.child.wait()
        assert "panicked" not in self.log(), self.log()


def may_share_memory(node):
    """The emulator's IPC opens the node's descriptors, which the node hides from its own user."""
    try:
        return bool(os.readlink(f"/proc/{node.child.pid}/fd/0"))
    except PermissionError:
        return False


class OnHost(unittest.TestCase):
    """Tests that share a node without a device."""

    device, settings, host_ring, place = (), (), False, "cpu"

    @classmethod
    def setUpClass(cls):
        cls.node = Node(cls.addClassCleanup, *cls.device, *cls.settings).ready()
        cls.store = cls.node.store
        if cls.place != "cpu" and not may_share_memory(cls.node):
            print(f"skipped {cls.__name__}: the emulator's IPC needs root with CAP_SYS_PTRACE", file=sys.stderr)
            raise unittest.SkipTest("no emulated IPC")

    def setUp(self):
        self.store.flushall()

    def client(self, ring_bytes=2 * MIB, **options):
        cache = predis_local.Client(self.node.path, ring_bytes=ring_bytes, host=self.host_ring, timeout=LIMIT_S, **options)
        self.addCleanup(cache.close)
        self.assertEqual(cache.device, self.place)
        return cache


class OnDevice(OnHost):
    """Strings and rings lie on the device."""

    device, place = DEVICE, "cuda:0"


class OnDeviceWithHostRing(OnHost):
    """Strings lie on the device, and rings on the host."""

    device, host_ring = DEVICE, True
