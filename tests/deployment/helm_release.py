"""A Helm release on the API server of clouds_kubernetes.py, with its clients."""

import json
import ssl
import threading
import time
from dataclasses import dataclass
from pathlib import Path

import lab
from clouds_kubernetes import secret_data
from clouds_lab import DEPLOY, attempt, run

IMAGE = "registry.example/predis:new"
TIMEOUT_S = 300


def until(description, condition, timeout_s=TIMEOUT_S):
    print(f"{time.strftime('%T')} waiting until {description}", flush=True)
    return lab.until(description, timeout_s, condition, 1)


@dataclass
class Release:
    kubelet: object
    binary: Path
    directory: Path
    namespace: str
    name: str = "predis"

    @property
    def host(self):
        return f"{self.name}.{self.namespace}.svc"

    def create_namespace(self):
        run("kubectl", "create", "namespace", self.namespace)
        run("kubectl", "label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted")
        return self

    def try_helm(self, values, *flags, chart=DEPLOY / "chart"):
        print(f"{time.strftime('%T')} helm upgrade {self.namespace} {values} {flags}", flush=True)
        command = ["helm", "upgrade", "--install", self.name, chart, "--namespace", self.namespace, "--timeout=10m"]
        return attempt(*command, *flags, "--values=-", feed=json.dumps(values), limit_s=700)

    def helm(self, values, *flags, **options):
        """Installs or upgrades the release, and returns its notes."""
        done = self.try_helm(values, *flags, **options)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def kubectl(self, *words, **options):
        return run("kubectl", "--namespace", self.namespace, *words, **options)

    def get(self, *words):
        return json.loads(self.kubectl("get", "--output=json", *words))["items"]

    def secret(self, name):
        return secret_data(lambda path: self.kubelet.api(path, namespace=self.namespace), name)

    def create_secret(self, name, entries):
        text = {key: value if isinstance(value, str) else value.decode() for key, value in entries.items()}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": text}
        self.kubectl("create", "--filename=-", feed=json.dumps(secret))

    def wait(self):
        """Waits until every workload has only ready pods of its current version, and every Job has succeeded."""

        def is_done(workload):
            status = workload["status"]
            if workload["kind"] == "Job":
                return "ownerReferences" in workload["metadata"] or status.get("succeeded")
            counts = {status.get(field, 0) for field in ("replicas", "readyReplicas", "updatedReplicas")}
            is_current = status.get("observedGeneration") == workload["metadata"]["generation"]
            return is_current and counts == {workload["spec"]["replicas"]}

        until(f"{self.namespace} is ready", lambda: all(map(is_done, self.get("statefulsets,deployments,jobs"))))

    def tls(self):
        return ssl.create_default_context(cadata=self.secret(f"{self.name}-tls")["ca.crt"].decode())

    def client(self, user="app", token=None, host=None, port=6380):
        """Returns a connection that has verified the certificate and has logged in."""
        connection = lab.Resp(port, timeout_s=60, tls=self.tls(), host=host or self.host)
        assert connection.call("AUTH", user, token or self.secret(f"{self.name}-app")["token"]) == "OK"
        return connection

    def ctl(self, *words):
        """Runs `predis ctl` as the admin, and returns its JSON output."""
        ca, token = (self.directory / f"{self.namespace}.{suffix}" for suffix in ("crt", "token"))
        ca.write_bytes(self.secret(f"{self.name}-tls")["ca.crt"])
        token.write_bytes(self.secret(f"{self.name}-admin")["token"])
        flags = ["--json", f"--addr={self.host}:7379", f"--tls-ca={ca}", f"--token-file={token}"]
        return json.loads(run(self.binary, "ctl", *flags, *words))

    def nodes(self):
        return sorted((node["name"], node["status"], node["mode"]) for node in self.ctl("cluster", "status")["nodes"])


class Writer(threading.Thread):
    """Keeps writing through new connections, and records the longest time between two acknowledged writes."""

    def __init__(self, connect):
        super().__init__(daemon=True)
        self.connect = connect
        self.is_done = threading.Event()
        self.count = 0
        self.longest_gap_s = 0

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.is_done.set()
        self.join()
        print(f"the writer made {self.count} writes; its longest gap was {self.longest_gap_s:.1f} s")

    def run(self):
        acknowledged_at = time.monotonic()
        while not self.is_done.wait(0.25):
            try:
                with self.connect() as client:
                    is_written = client.call("SET", f"written:{self.count}", "x" * 1000) == "OK"
            except (OSError, AssertionError):
                is_written = False
            self.longest_gap_s = max(self.longest_gap_s, time.monotonic() - acknowledged_at)
            if is_written:
                self.count += 1
                acknowledged_at = time.monotonic()
