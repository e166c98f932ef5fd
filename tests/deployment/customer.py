"""A customer's view of a deployment on Docker: a shell, ONBOARDING.md, the console, Prometheus and a webhook."""

import http.server
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
import urllib.request
from pathlib import Path

from harness import wait_until
from harness.browser import submit, wait_until_loaded
from harness.tools import require_program

FIRST_IMAGE = "predis-demonstration:1"
NODES = ["blue-1", "blue-2", "blue-3"]
ALL_TARGETS_UP = {f"{service}:9090": "up" for service in [*NODES, "console", "trainer"]}
# `predis ctl models status` has a row for each node that has replied.
EVERY_NODE = r"(?s)(\n\d+ +default +\w+ .*){3}"

# A deployment's ports cannot be moved into the range of `reserve_port`. No other test uses those at this offset.
PORT_OFFSET = 1600
CONSOLE_PORT = 8889 + PORT_OFFSET
CONSOLE = f"http://127.0.0.1:{CONSOLE_PORT}"
PROMETHEUS = f"http://127.0.0.1:{9091 + PORT_OFFSET}"


def call(*words, codes=(0,), **options):
    """Runs a program. Unless `codes` is empty, it must exit with one of them."""
    command = [str(word) for word in words]
    done = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=1200, check=False, **options)
    assert not codes or done.returncode in codes, f"{command}: {done.returncode}, {done.stdout[-2000:]}{done.stderr[-2000:]}"
    return done


def assert_verified(output):
    """Checks that `predis deploy` has reported every service as working."""
    for name in ["nodes", "token", "SET and GET", "metrics", "TLS", "console", "trainer", "Prometheus", "Grafana"]:
        assert f"ok  {name}:" in output, f"deploy has not checked {name}: {output}"


class Customer:
    """A deployment, and a shell in its folder that keeps exported variables. `pytest -s` shows the shell's transcript."""

    name = "acme-corp"

    def __init__(self, lab):
        self.folder = lab.directory
        self.home = self.folder / "deployments" / self.name
        programs = self.folder / "bin"
        programs.mkdir()
        (programs / "predis").symlink_to(lab.binary)
        (programs / "redis-cli").symlink_to(require_program("redis-cli"))
        # The user's own variables and contexts would select another cluster.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("PREDIS_")}
        self.environment["XDG_CONFIG_HOME"] = str(self.folder / "config")
        self.environment["PATH"] = f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"

    def create(self, image=FIRST_IMAGE, memory="24mb", **options):
        """Deploys, by default the smallest cache that is allowed, so that the traces fill it."""
        return self.deploy("--cache-memory", memory, "--image", image, "--port-offset", PORT_OFFSET, **options)

    def token(self, user):
        return (self.home / f"tokens/{user}.token").read_text().strip()

    def deploy(self, *flags, codes=(0,), predis="predis"):
        """Runs `predis deploy`, and returns all of its output."""
        line = shlex.join([str(predis), "deploy", "--customer-id", self.name, *map(str, flags)])
        return self.shell(line, codes, self.folder)

    def shell(self, script, codes=(0,), cwd=None):
        """Runs commands until one fails, by default in the deployment's folder. Returns all of their output."""
        began = time.monotonic()
        with tempfile.NamedTemporaryFile() as saved:
            wrapped = f"exec 2>&1\n{script}\nenv -0 >{saved.name}"
            done = call("bash", "-ec", wrapped, codes=codes, cwd=cwd or self.home, env=self.environment)
            if variables := saved.read().decode().rstrip("\0"):
                self.environment = dict(variable.split("=", 1) for variable in variables.split("\0"))
        print(f"$ {script.strip()}\n{done.stdout}[{time.monotonic() - began:.0f} s]\n")
        return done.stdout

    def ctl(self, line):
        """Returns the JSON of a `predis ctl` command."""
        return json.loads(call("predis", "ctl", "--json", *shlex.split(line), cwd=self.home, env=self.environment).stdout)

    def onboarding(self, section):
        """Returns the code blocks of a section of ONBOARDING.md as shell commands, without changing a word of them."""
        sections = re.split(r"^## ", (self.home / "ONBOARDING.md").read_text(), flags=re.MULTILINE)
        (text,) = (text for text in sections if text.startswith(f"{section}\n"))
        blocks = re.findall(r"```(\w+)\n(.*?)```", text, re.DOTALL)
        return [code if language == "sh" else f"python - <<'END'\n{code}END" for language, code in blocks]

    def export_variables(self):
        """Points `predis ctl` at the deployment."""
        self.shell(self.onboarding("Operate")[0].split("predis ctl")[0])

    def redis_cli(self, command):
        return self.shell(self.onboarding("Connect")[0].replace(" ping", f" {command}")).strip()

    def containers(self):
        """Returns `docker inspect` of each of the deployment's containers, by service."""
        ids = call("docker", "ps", "--all", "--quiet", "--filter", f"label=com.docker.compose.project={self.name}-predis")
        found = json.loads(call("docker", "inspect", *ids.stdout.split()).stdout) if ids.stdout else []
        return {container["Config"]["Labels"]["com.docker.compose.service"]: container for container in found}

    def start_times(self, *services):
        return [self.containers()[service]["State"]["StartedAt"] for service in services]

    def log_in(self, page, user):
        page.context.clear_cookies()
        (url,) = re.findall(r"The console is at <(\S+)>", (self.home / "ONBOARDING.md").read_text())
        page.goto(url)
        submit(page.locator("input:focus"), self.token(user))
        page.get_by_role("heading", name="Overview", level=1).wait_for()
        wait_until_loaded(page)

    def api(self, path, user="monitor"):
        """Returns the JSON of one of the console's routes."""
        request = urllib.request.Request(CONSOLE + path, headers={"Authorization": f"Bearer {self.token(user)}"})
        with urllib.request.urlopen(request, timeout=15) as reply:
            return json.load(reply)

    def prometheus(self, path, **parameters):
        """Returns the data of a reply of Prometheus's API."""
        with urllib.request.urlopen(f"{PROMETHEUS}/api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=30) as reply:
            return json.load(reply)["data"]

    def targets(self):
        """Returns the health of each of Prometheus's targets."""
        return {target["labels"]["instance"]: target["health"] for target in self.prometheus("targets")["activeTargets"]}

    def firing_alerts(self):
        """Returns the labels of the alerts that fire."""
        return [alert["labels"] for alert in self.prometheus("alerts")["alerts"] if alert["state"] == "firing"]

    def remove(self):
        """Saves the containers' logs, and removes the deployment if there is one."""
        for service, container in self.containers().items():
            logs = call("docker", "logs", container["Id"])
            (self.folder / f"{service}.log").write_text(logs.stdout + logs.stderr)
        if (self.home / "deployment.json").exists():
            self.deploy("--remove", "--yes")
        for log in self.folder.glob("*.log"):
            assert "panicked" not in log.read_text(), f"{log} has a panic"


class Webhook:
    """Receives the console's messages, at the host's address in the deployment's network."""

    def __init__(self, cleanup, customer):
        self.messages = messages = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                print(f"webhook: {json.dumps(messages[-1])}")
                self.send_response(204)
                self.end_headers()

        (network,) = customer.containers()["blue-1"]["NetworkSettings"]["Networks"].values()
        server = cleanup.enter_context(http.server.ThreadingHTTPServer((network["Gateway"], 0), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cleanup.callback(server.shutdown)
        self.url = f"http://{network['Gateway']}:{server.server_port}/predis"

    def matching(self, **fields):
        return [message for message in self.messages if fields.items() <= message.items()]

    def wait_for(self, **fields):
        return wait_until(lambda: self.matching(**fields), f"the webhook has received {fields}")[0]
