"""Real object stores on loopback, a link to them that can fail, and `predis ctl` with their credentials."""

import base64
import hmac
import json
import os
import socket
import subprocess
import threading
from contextlib import closing, suppress
from dataclasses import dataclass
from email.utils import formatdate
from http.client import HTTPConnection
from pathlib import Path

import boto3
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from harness import Lab, Node, wait_until
from harness.nodes import address
from harness.tools import require_program

BUCKET = "backups"
SECRET = "dummy-secret-key"
AZURE_ACCOUNT = "acme"
AZURE_KEY = base64.b64encode(SECRET.encode()).decode()


@dataclass
class Store:
    """A bucket, and the variables with which a process reaches it."""

    url: str
    variables: dict[str, str]

    def environment(self, **changes: str) -> dict[str, str]:
        """Returns a whole environment. It has none of this machine's credentials, and forbids the metadata services."""
        return {"AWS_EC2_METADATA_DISABLED": "true", "NO_GCE_CHECK": "true"} | self.variables | changes

    def spawn(self, node: Node, *words: object, **changes: str) -> subprocess.Popen[str]:
        command = [node.binary, "ctl", "--addr", address(node.grpc_port), *map(str, words)]
        pipe = subprocess.PIPE
        return subprocess.Popen(command, env=self.environment(**changes), stdout=pipe, stderr=pipe, text=True)

    def ctl(self, node: Node, *words: object, status: int = 0, **changes: str) -> str:
        """Returns the output of a command that must exit with `status`, or its errors if that is not 0."""
        process = self.spawn(node, *words, **changes)
        output, errors = process.communicate()
        assert process.returncode == status, output + errors
        assert SECRET not in output + errors
        assert "panicked" not in errors
        return errors if status else output


class SeaweedFs:
    """An S3 server with the users `admin` and `reader`. With `is_public`, it has no users, and serves every request."""

    def __init__(self, lab: Lab, *more_flags: str, data_dir: Path | None = None, is_public: bool = False) -> None:
        directory = lab.directory / "weed"
        directory.mkdir()
        everything = ["Admin", "Read", "Write", "List"]
        identities = [
            {"name": name, "credentials": [{"accessKey": name, "secretKey": SECRET}], "actions": actions}
            for name, actions in [("admin", everything), ("reader", ["Read", "List"])]
        ]
        (directory / "s3.json").write_text(json.dumps({"identities": identities}))
        self.port = lab.port()
        ports = [f"-{name}.port{kind}={lab.port()}" for name in ("master", "volume", "filer") for kind in ("", ".grpc")]
        ports += [f"-s3.port={self.port}", f"-s3.port.grpc={lab.port()}", "-s3.port.iceberg=0"]
        sizes = ["-volume.max=100", "-master.volumeSizeLimitMB=256", "-volume.minFreeSpace=0"]
        flags = [f"-dir={data_dir or directory}", "-ip=127.0.0.1", "-master.telemetry=false", "-s3"]
        flags.append("-s3.iam=false" if is_public else f"-s3.config={directory}/s3.json")
        flags += [*ports, *sizes, *more_flags]
        lab.spawn("weed", require_program("weed"), "server", *flags, env={"AWS_EC2_METADATA_DISABLED": "true"})
        self.client = boto3.client(
            "s3",
            endpoint_url=f"http://{address(self.port)}",
            aws_access_key_id="admin",
            aws_secret_access_key=SECRET,
            region_name="us-east-1",
            config=Config(retries={"total_max_attempts": 1}, proxies={}, signature_version=UNSIGNED if is_public else None),
        )
        wait_until(self._create_bucket, "the S3 server has a bucket", interval=0.5)

    def _create_bucket(self) -> bool:
        with suppress(BotoCoreError, ClientError):
            self.client.create_bucket(Bucket=BUCKET)
            return True
        return False

    def store(self, prefix: str, port: int | None = None) -> Store:
        keys = {"AWS_ACCESS_KEY_ID": "admin", "AWS_SECRET_ACCESS_KEY": SECRET}
        return Store(f"s3://{BUCKET}/{prefix}", keys | {"AWS_ENDPOINT_URL": f"http://{address(port or self.port)}"})

    def as_google(self, prefix: str) -> Store:
        """Google's XML API has the same requests as S3, apart from their authentication. The server must be public."""
        return Store(f"gs://{BUCKET}/{prefix}", {"STORAGE_EMULATOR_HOST": address(self.port)})

    def keys(self, prefix: str) -> list[str]:
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix=f"{prefix}/")
        return [item["Key"] for page in pages for item in page.get("Contents", []) if not item["Key"].endswith("/")]

    def uploads(self, prefix: str) -> list[str]:
        """Returns the keys of the multipart uploads that are neither complete nor aborted."""
        uploads = self.client.list_multipart_uploads(Bucket=BUCKET).get("Uploads", [])
        return [upload["Key"] for upload in uploads if upload["Key"].startswith(f"{prefix}/")]


def start_azurite(lab: Lab) -> dict[str, str]:
    """Starts Microsoft's emulator of Azure Blob Storage with one container, and returns the variables for it."""
    program, port = require_program("azurite-blob"), lab.port()
    environment = {"PATH": os.environ["PATH"], "AZURITE_ACCOUNTS": f"{AZURE_ACCOUNT}:{AZURE_KEY}"}
    flags = ["--blobHost", "127.0.0.1", "--blobPort", port, "--location", lab.directory / "azurite"]
    lab.spawn("azurite", program, *flags, "--silent", "--disableTelemetry", "--skipApiVersionCheck", env=environment)
    wait_until(lambda: socket.create_connection(("127.0.0.1", port)), "Azurite listens").close()
    connection = (
        f"DefaultEndpointsProtocol=http;AccountName={AZURE_ACCOUNT};AccountKey={AZURE_KEY};"
        f"BlobEndpoint=http://{address(port)}/{AZURE_ACCOUNT}"
    )
    create_container(port)
    return {"AZURE_STORAGE_CONNECTION_STRING": connection}


def create_container(port: int) -> None:
    """Signs the request with the account's key. The empty lines of the signed text stand for standard headers that it lacks."""
    headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    path = f"/{AZURE_ACCOUNT}/{BUCKET}"
    lines = ["PUT", *[""] * 11, *map(":".join, headers.items()), f"/{AZURE_ACCOUNT}{path}", "restype:container"]
    signature = base64.b64encode(hmac.digest(SECRET.encode(), "\n".join(lines).encode(), "sha256")).decode()
    headers["Authorization"] = f"SharedKey {AZURE_ACCOUNT}:{signature}"
    with closing(HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("PUT", f"{path}?restype=container", headers=headers)
        assert connection.getresponse().status == 201


class Relay:
    """Forwards connections to a port. It stalls once `budget_bytes` have passed, until the budget is raised."""

    def __init__(self, lab: Lab, target_port: int) -> None:
        self.port = lab.port()
        self.budget_bytes = float("inf")
        self.passed_bytes = 0
        self.is_cut = False
        self._target_port = target_port
        self._closed = threading.Event()
        self._listener = lab.cleanup.enter_context(socket.create_server(("127.0.0.1", self.port)))
        lab.cleanup.callback(self._listener.shutdown, socket.SHUT_RDWR)
        lab.cleanup.callback(self._closed.set)
        threading.Thread(target=self._accept, daemon=True).start()

    def stall_after(self, more_bytes: int) -> None:
        self.budget_bytes = self.passed_bytes + more_bytes

    def wait_stalled(self) -> None:
        wait_until(lambda: self.passed_bytes >= self.budget_bytes, "the link has stalled")

    def restore(self) -> None:
        self.budget_bytes, self.is_cut = float("inf"), False

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                caller = self._listener.accept()[0]
                threading.Thread(target=self._serve, args=[caller], daemon=True).start()

    def _serve(self, caller: socket.socket) -> None:
        with suppress(OSError), caller, socket.create_connection(("127.0.0.1", self._target_port)) as target:
            replies = threading.Thread(target=self._forward, args=[target, caller], daemon=True)
            replies.start()
            self._forward(caller, target)
            replies.join()

    def _forward(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                while self.passed_bytes >= self.budget_bytes and not self.is_cut and not self._closed.wait(0.05):
                    pass
                if self.is_cut:
                    break
                self.passed_bytes += len(data)
                sink.sendall(data)
        for end in (source, sink):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
