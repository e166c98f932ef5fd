"""What demonstrations.py needs around a deployment on Docker: images, a customer's shell, a webhook receiver and Prometheus."""

import contextlib
import http.server
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import lab

ROOT = pathlib.Path(__file__).resolve().parents[2]
COMMAND_LIMIT_S = 1200
# The documented `docker build` must work without BuildKit.
LEGACY_BUILDER = {"DOCKER_BUILDKIT": "0"}


def call(*words: object, codes: Sequence[int] = (0,), **options: Any) -> subprocess.CompletedProcess[str]:
    """Runs a program. Unless `codes` is empty, it must exit with one of them."""
    arguments = [str(word) for word in words]
    done = subprocess.run(
        arguments, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=COMMAND_LIMIT_S, check=False, **options
    )
    if codes and done.returncode not in codes:
        raise lab.Failed(f"{shlex.join(arguments)}: {done.returncode}, {done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done


def has_image(tag: str) -> bool:
    """Returns true if the engine has an image."""
    return call("docker", "image", "inspect", tag, codes=()).returncode == 0


def build(stack: contextlib.ExitStack, context: pathlib.Path, tag: str, *flags: str) -> None:
    """Builds an image, which is removed when `stack` closes."""
    output = call("docker", "build", "--force-rm", "--tag", tag, *flags, context, env={**os.environ, **LEGACY_BUILDER}).stdout
    # Each stage before the last leaves an image without a tag.
    layers = set(re.findall(r"^ ---> (\w{12})$", output, re.MULTILINE))
    for stage in layers & set(call("docker", "images", "--quiet", "--filter", "dangling=true").stdout.split()):
        stack.callback(call, "docker", "rmi", stage, codes=())
    stack.callback(call, "docker", "rmi", tag, codes=())


def pack(stack: contextlib.ExitStack, tag: str, programs: Sequence[str], instructions: str, files: Mapping[str, str]) -> None:
    """Builds an image from installed programs and their libraries. `files` maps more of its paths to local files."""
    with tempfile.TemporaryDirectory() as context:
        copies = dict(files)
        for name in programs:
            path = shutil.which(name)
            if path is None:
                raise lab.Failed(f"{name} is needed for the image {tag}, but is not installed")
            copies[f"/usr/bin/{name}"] = path
        for path in list(copies.values()):
            copies |= {library: library for library in re.findall(r"(?<=\s)/\S+", call("ldd", path, codes=()).stdout)}
        for inside, local in copies.items():
            target = pathlib.Path(context, "root", inside.lstrip("/"))
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(local, target)
        pathlib.Path(context, "empty", "prometheus").mkdir(parents=True)
        pathlib.Path(context, "Dockerfile").write_text(f"FROM scratch\nCOPY root /\n{instructions}\n")
        build(stack, pathlib.Path(context), tag)


def provide_monitoring_images(stack: contextlib.ExitStack, compose_file: str) -> None:
    """Tags local images in place of those that the engine lacks: the installed Prometheus, and a Grafana that only waits."""
    prometheus, grafana = (re.findall(rf"image: ({owner}/\S+)", compose_file)[0] for owner in ("prom", "grafana"))
    if not has_image(prometheus):
        print(f"  {prometheus} is made from the installed prometheus")
        instructions = 'COPY --chown=65534 empty /\nUSER 65534\nWORKDIR /prometheus\nENTRYPOINT ["/usr/bin/prometheus"]'
        pack(stack, prometheus, ["prometheus"], instructions, {})
    if not has_image(grafana):
        print(f"  {grafana} is a placeholder; the dashboard's queries are sent to Prometheus directly")
        pack(stack, grafana, ["sleep"], 'STOPSIGNAL SIGKILL\nCMD ["/usr/bin/sleep", "infinity"]', {})


def copy_build_context(context: pathlib.Path) -> None:
    """Copies the files of the source tree that the image's build needs besides the Rust code."""
    (context / "deploy").mkdir()
    for name in ("Dockerfile", ".dockerignore", "LICENSE", "NOTICE", "deploy/rootfs.sh"):
        shutil.copy(ROOT / name, context / name)


def build_prebuilt(stack: contextlib.ExitStack, predis: str, tag: str, instructions: str = "") -> None:
    """Builds the Predis image from an existing binary, as the Dockerfile describes. `instructions` are appended to that."""
    with tempfile.TemporaryDirectory() as folder:
        context = pathlib.Path(folder)
        copy_build_context(context)
        (context / "Dockerfile").write_text((ROOT / "Dockerfile").read_text() + instructions)
        call(ROOT / "deploy/rootfs.sh", predis, context / "target/rootfs")
        build(stack, context, tag, "--build-arg", "ROOTFS=prebuilt")


def build_from_source(stack: contextlib.ExitStack, predis: str, tag: str) -> None:
    """Runs the Dockerfile's default path on a toolchain image whose `cargo` copies `predis` instead of compiling it."""
    with tempfile.TemporaryDirectory() as folder:
        context = pathlib.Path(folder)
        cargo = context / "cargo"
        cargo.write_text("#!/usr/bin/bash\ninstall -D /predis target/dist/predis\n")
        cargo.chmod(0o755)
        libc = pathlib.Path(re.findall(r"/\S+/libc\.so\S*", call("ldd", predis).stdout)[0]).parent
        same_path = ["/bin/sh", "/bin/bash", "/etc/ssl/certs/ca-certificates.crt"]
        same_path += [str(libc / name) for name in ("libdl.so.2", "libpthread.so.0", "librt.so.1")]
        files = {path: path for path in same_path} | {"/usr/bin/cargo": str(cargo), "/predis": predis}
        programs = "bash cp dirname env grep install ldd ln mkdir strip".split()
        with contextlib.ExitStack() as toolchain:
            pack(toolchain, "predis-toolchain:stand-in", programs, "", files)
            copy_build_context(context)
            build(stack, context, tag, "--build-arg", "RUST_IMAGE=predis-toolchain:stand-in")


@dataclass
class Customer:
    """A deployment on Docker, and a shell in its folder that keeps exported variables from one command to the next."""

    predis: str
    name: str
    folder: pathlib.Path
    port_offset: int
    environment: dict[str, str] = field(init=False)
    transcript: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        """Puts `predis` and this Python on the shell's PATH, and removes variables that would select another cluster."""
        programs = self.folder / "bin"
        programs.mkdir(parents=True, exist_ok=True)
        (programs / "predis").unlink(missing_ok=True)
        (programs / "predis").symlink_to(self.predis)
        paths = [str(programs), str(pathlib.Path(sys.executable).parent), os.environ["PATH"]]
        if redis_cli := os.environ.get("REDIS_CLI"):
            paths.append(str(pathlib.Path(redis_cli).parent))
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("PREDIS_")}
        self.environment |= {"PATH": os.pathsep.join(paths), "XDG_CONFIG_HOME": str(self.folder / "config")}

    @property
    def home(self) -> pathlib.Path:
        """The deployment's folder."""
        return self.folder / "deployments" / self.name

    @property
    def console(self) -> str:
        """The console's URL."""
        return f"http://127.0.0.1:{8889 + self.port_offset}"

    def token(self, user: str) -> str:
        """Returns a user's current token."""
        return (self.home / f"tokens/{user}.token").read_text().strip()

    def deploy(self, *flags: object, codes: Sequence[int] = (0,), predis: str = "predis") -> str:
        """Runs `predis deploy`, and returns all of its output."""
        line = shlex.join([predis, "deploy", "--customer-id", self.name, *map(str, flags)])
        return self.shell(line, codes, self.folder)

    def shell(self, script: str, codes: Sequence[int] = (0,), cwd: pathlib.Path | None = None) -> str:
        """Runs commands until one fails, by default in the deployment's folder. Returns all of their output."""
        began = time.monotonic()
        with tempfile.NamedTemporaryFile() as saved:
            wrapped = f"exec 2>&1\n{script}\nenv -0 >{saved.name}"
            done = call("bash", "-ec", wrapped, codes=codes, cwd=cwd or self.home, env=self.environment)
            if variables := saved.read().decode().rstrip("\0"):
                self.environment = dict(variable.split("=", 1) for variable in variables.split("\0"))
        self.transcript.append(f"$ {script.strip()}\n{done.stdout}[{time.monotonic() - began:.0f} s]\n")
        return done.stdout

    def ctl(self, line: str) -> Any:
        """Returns the JSON of a `predis ctl` command."""
        return json.loads(call("predis", "ctl", "--json", *shlex.split(line), cwd=self.home, env=self.environment).stdout)

    def onboarding(self, section: str) -> list[str]:
        """Returns the code blocks of a section of ONBOARDING.md as shell commands, without changing a word of them."""
        sections = re.split(r"^## ", (self.home / "ONBOARDING.md").read_text(), flags=re.MULTILINE)
        (text,) = (text for text in sections if text.startswith(f"{section}\n"))
        blocks = re.findall(r"```(\w+)\n(.*?)```", text, re.DOTALL)
        return [code if language == "sh" else f"python - <<'END'\n{code}END" for language, code in blocks]

    def containers(self) -> dict[str, Any]:
        """Returns `docker inspect` of each of the deployment's containers, by service."""
        ids = call("docker", "ps", "--all", "--quiet", "--filter", f"label=com.docker.compose.project={self.name}-predis")
        found = json.loads(call("docker", "inspect", *ids.stdout.split()).stdout) if ids.stdout else []
        return {container["Config"]["Labels"]["com.docker.compose.service"]: container for container in found}

    def log(self, service: str) -> str:
        """Returns a container's log."""
        done = call("docker", "logs", self.containers()[service]["Id"])
        return done.stdout + done.stderr

    def api(self, path: str, user: str = "monitor") -> Any:
        """Returns the JSON of one of the console's routes."""
        request = urllib.request.Request(self.console + path, headers={"Authorization": f"Bearer {self.token(user)}"})
        with urllib.request.urlopen(request, timeout=15) as reply:
            return json.load(reply)

    def prometheus(self, path: str, **parameters: object) -> Any:
        """Returns the data of a reply of Prometheus's API."""
        status, body = lab.http(9091 + self.port_offset, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        if status != 200:
            raise lab.Failed(f"Prometheus rejects {parameters}: {body}")
        return json.loads(body)["data"]

    def targets(self) -> dict[str, str]:
        """Returns the health of each of Prometheus's targets."""
        return {target["labels"]["instance"]: target["health"] for target in self.prometheus("targets")["activeTargets"]}

    def firing_alerts(self) -> list[dict[str, str]]:
        """Returns the labels of the alerts that fire."""
        return [alert["labels"] for alert in self.prometheus("alerts")["alerts"] if alert["state"] == "firing"]

    def remove(self) -> None:
        """Saves the containers' logs, and removes the deployment if there is one."""
        for service, container in self.containers().items():
            (self.folder / f"{service}-{container['Id'][:8]}.log").write_text(self.log(service))
        if (self.home / "deployment.json").exists():
            self.deploy("--remove", "--yes")


def receive_webhooks(stack: contextlib.ExitStack, customer: Customer, messages: list[Any]) -> str:
    """Appends each message that is posted to the returned URL. It is on the host's address in the deployment's network."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            messages.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    (network,) = customer.containers()["blue-1"]["NetworkSettings"]["Networks"].values()
    server = stack.enter_context(http.server.ThreadingHTTPServer((network["Gateway"], 0), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)
    return f"http://{network['Gateway']}:{server.server_address[1]}/predis"
