"""Runs Redis and Valkey on a directory, and checks files with their tools."""

import subprocess
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from harness import wait_until
from harness.tools import require_program

BOTH = pytest.mark.parametrize("flavor", ["redis", "valkey"])


def tool(flavor, name):
    """Returns a program from the installation of that flavor's server."""
    return Path(require_program(f"{flavor}-server")).with_name(f"{flavor}-{name}")


def check_rdb(flavor, path):
    result = subprocess.run([tool(flavor, "check-rdb"), path], capture_output=True, text=True, check=False)
    assert result.returncode == 0 and "RDB looks OK" in result.stdout, result.stdout


class Server:
    """A running Redis or Valkey. `login` has options for its clients, such as a password."""

    def __init__(self, lab, flavor, *flags, conf=None, directory=None, port=None, **login):
        self.port = port or lab.port()
        self.directory = directory or lab.directory / f"{flavor}-{self.port}"
        self.directory.mkdir(exist_ok=True)
        self.url = f"redis://127.0.0.1:{self.port}"
        self.login = login
        own = ["--bind", "127.0.0.1", "--port", self.port, "--dir", self.directory, "--repl-diskless-sync-delay", 0]
        self.process = lab.spawn(f"{flavor}-{self.port}", tool(flavor, "server"), *filter(None, [conf]), *own, *flags)
        self.client = self.connect()
        wait_until(lambda: self.process.poll() is not None or self.client.dbsize() >= 0, f"{flavor} has started")
        assert self.process.poll() is None, f"{flavor} has exited"

    def connect(self, **options):
        defaults = {"port": self.port, "decode_responses": True, "socket_timeout": 60, "retry": Retry(NoBackoff(), 0)}
        return redis.Redis("127.0.0.1", **defaults | self.login | options)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0

    def kill(self):
        self.process.kill()
        self.process.wait()


def follow(replica, primary):
    replica.client.replicaof("127.0.0.1", primary.port)
    wait_linked(replica)


def wait_linked(replica):
    wait_until(lambda: replica.client.info("replication")["master_link_status"] == "up", "the link is up")


def wait_caught_up(replica, primary):
    """Waits until a replica has applied everything that was written before this call."""
    marker = primary.client.incr("marker")
    wait_until(lambda: replica.client.get("marker") == str(marker), "the replica has caught up")


def redis_cluster(lab, *flags):
    """Returns three primaries."""
    servers = [Server(lab, "redis", "--cluster-enabled", "yes", "--cluster-port", lab.port(), *flags) for _ in range(3)]
    addresses = [f"127.0.0.1:{server.port}" for server in servers]
    for server, slots in zip(servers, [(0, 5000), (5001, 11000), (11001, 16383)], strict=True):
        server.client.execute_command("CLUSTER", "ADDSLOTSRANGE", *slots)
        bus_port = server.client.config_get("cluster-port")["cluster-port"]
        servers[0].client.execute_command("CLUSTER", "MEET", "127.0.0.1", server.port, bus_port)
    for server in servers:
        wait_until(lambda: server.client.cluster("info")["cluster_state"] == "ok", f"{addresses} are a cluster")  # noqa: B023
    return servers


class Certificates:
    """A CA, and one certificate that both servers and clients use."""

    def __init__(self, lab, name="certs"):
        directory = lab.directory / name
        subprocess.run([lab.binary, "certs", "init", "--out", directory, "--host", "127.0.0.1"], capture_output=True, check=True)
        self.ca, self.certificate, self.key = (directory / name for name in ["ca.crt", "node.crt", "node.key"])
        self.directives = ["--tls-ca-cert-file", self.ca, "--tls-cert-file", self.certificate, "--tls-key-file", self.key]
