"""Runs the commands that serve the console, and calls its HTTP API."""

import http.client
import json
import ssl
import time
from contextlib import closing
from dataclasses import dataclass, field, replace
from urllib.parse import urlencode

from .nodes import Process, address
from .ports import reserve_port
from .waiting import wait_until


@dataclass
class Reply:
    status: int
    headers: http.client.HTTPMessage = field(repr=False)
    text: str

    def json(self):
        if self.status != 200:
            raise OSError(f"status {self.status}: {self.text}")
        return json.loads(self.text)


@dataclass
class Api:
    """Sends requests to a port on loopback, with the same headers each time."""

    port: int
    tls: ssl.SSLContext | None = None
    headers: dict = field(default_factory=dict)

    def with_headers(self, headers):
        return replace(self, headers=self.headers | headers)

    def with_token(self, token):
        return self.with_headers({"Authorization": f"Bearer {token}"})

    def request(self, method, path, body=None):
        if self.tls:
            connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=60, context=self.tls)
        else:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        with closing(connection):
            connection.request(method, path, body, self.headers)
            response = connection.getresponse()
            return Reply(response.status, response.headers, response.read().decode())

    def get(self, path, **query):
        return self.request("GET", f"{path}?{urlencode(query, doseq=True)}" if query else path)

    def json(self, path, **query):
        return self.get(path, **query).json()

    def post(self, path, **fields):
        return self.with_headers({"Content-Type": "application/json"}).request("POST", path, json.dumps(fields))


class Console(Process):
    """A process that serves the console. If that needs TLS or a token, replace `api` before the start."""

    def __init__(self, lab, subcommand, *flags, port_flag="--console-port={}"):
        self.port = lab.port()
        super().__init__(lab, f"{subcommand}-{self.port}", [subcommand, port_flag.format(self.port), *flags])
        self.url = f"http://{address(self.port)}"
        self.api = Api(self.port)

    def is_ready(self):
        return self.api.json("/api/summary")["at"]

    def polls(self):
        """Returns the times of the latest polls."""
        return [at for at, _ in self.api.json("/api/series").get("nodes_up", {"latest": []})["latest"]]

    def wait_polls(self, count):
        """Waits for further polls, and returns the times of all."""
        began = time.time()
        wait_until(lambda: sum(at > began for at in self.polls()) >= count, f"{count} more polls are done", 90 + 2 * count, 0.3)
        return self.polls()

    def incidents(self):
        """Returns all incidents, the oldest first."""
        return self.api.json("/api/cluster")["incidents"][::-1]


class Ops(Console):
    """`predis ops` for the cluster of a node. With `every=None`, it polls at its default interval."""

    def __init__(self, lab, node, *flags, config=None, directory=None, every="1s"):
        super().__init__(lab, "ops", "--addr", address(node.grpc_port), *flags, port_flag="--listen=127.0.0.1:{}")
        self.directory = directory or lab.directory / self.name
        self.directory.mkdir(exist_ok=True)
        self.state_path = self.directory / "ops.json"
        self.flags += ["--state", self.state_path]
        if every:
            self.flags += ["--every", every]
        if config:
            config_path = lab.directory / f"{self.name}.toml"
            config_path.write_text(config)
            self.flags += ["--config", config_path]


class Up(Console):
    """`predis up`. Its nodes are named node-1, node-2 and so on."""

    def __init__(self, lab, *flags, size=3, directory=None):
        base = reserve_port(lab.cleanup, [100, *(offset + index for offset in (0, 200, 300) for index in range(size))])
        self.directory = directory or lab.directory / "up"
        super().__init__(lab, "up", "--nodes", size, "--base-port", base, "--data-dir", self.directory, *flags)
        self.proxy_port = base + 100
        self.grpc_port = base + 200
        self.metrics_ports = range(base + 300, base + 300 + size)
