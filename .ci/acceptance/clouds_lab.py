"""What the parts of `clouds.py` share: tools, servers, machines, and containers made of a chroot and a network namespace.

As a program, `clouds_lab.py ROOT WORD ...` runs a command in the container at ROOT.
"""

import contextlib
import itertools
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import textwrap
from collections.abc import Iterator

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


def wait_for_trainer(predis, folder, host):
    """Fails unless a trainer holds the lease."""
    ports = [f"--{flag}={host}:{port}" for flag, port in [("addr", 7379), ("proxy", 6380), ("metrics", 9090)]]
    run(predis, "deploy", "finish", "--trainer", *ports, "--tls-ca", folder / "acme-corp/certs/ca.crt",
        feed=(folder / "acme-corp/auth_tokens.json").read_text())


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


class Machine:
    """Runs a cloud's script in a folder, with a stub for all that would reach beyond it."""

    def __init__(self, containers, name, ending):
        self.name, self.folder, self.ending = name, containers.folder, ending
        self.root, self.address = containers.make(name)
        self.host, enter = f"{name}.ec2.internal", f'{shlex.join(ENTER)} "$NODE_HOME"'
        stub(self.root, "dnf", "")
        stub(self.root, "systemctl", "")
        stub(self.root, "docker", f"""case $1 in
            container) test -e "$3.args";;
            start) test -e "$2.args";;
            login) cat >/dev/null;;
            run) name=$3; echo "$*" >"$name.args"; case $name in
                predis) cat "${{@: -2:1}}" >env; {enter} predis server </dev/null &>node.log & echo $! >pid;;
                predis-trainer) until [ "$1" = trainer ]; do shift; done
                    WITHOUT_ENV=yes {enter} predis "$@" </dev/null &>trainer.log & ;;
                esac;;
            exec) exec {enter} "${{@:4}}";;
            stop) kill "$(cat pid)";;
            esac""")
        # As in a VPC with a domain of its own.
        stub(self.root, "curl", f"""case ${{@: -1}} in
            */instance-id) echo {name};;
            */local-hostname) echo {name}.corp.example;;
            */availability-zone) echo zone-{name};;
            */target-lifecycle-state) echo Terminated;;
            esac""")
        stub(self.root, "aws", f"""echo "$*" >>calls; cd "{self.folder}"; case $2 in
            put-parameter) ln -s {name} founder;;
            get-parameter) readlink founder;;
            describe-instances) cat instances.json;;
            describe-auto-scaling-groups) cat desired || echo 3;;
            get-secret-value) cat acme-corp/secret.json;;
            esac""")

    def start(self, script):
        """Starts a script; its process."""
        (self.root / "script").write_text(re.sub("/usr/local/sbin|/etc/systemd/system", str(self.root), script))
        env = {**os.environ, "PATH": f"{self.root}/bin:{os.environ['PATH']}", "NODE_HOME": str(self.root)}
        with open(self.root / "script.log", "ab") as log:
            child = subprocess.Popen(["bash", "script"], cwd=self.root, env=env, stdout=log, stderr=log,
                                     stdin=subprocess.DEVNULL, start_new_session=True)
        self.ending.callback(kill_group, child)
        return child

    def read(self, name):
        """One of its files."""
        return (self.root / name).read_text()


def kill_group(child):
    """Ends a script and the node that it has started."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(child.pid, signal.SIGKILL)


def boot(machines, script):
    """Runs `script(machine)` on all at once, to a good end."""
    for machine, child in [(machine, machine.start(script(machine))) for machine in machines]:
        with contextlib.suppress(subprocess.TimeoutExpired):
            child.wait(90)
        if child.returncode != 0:
            raise lab.Failed(f"the script of {machine.name}: {child.returncode}, {machine.read('script.log')[-800:]}")


def scale_out(containers, group, count, ending):
    """Adds instances to a list, and runs the stack's user data on them."""
    group += [Machine(containers, f"i-{len(group) + number}", ending) for number in range(count)]
    containers.name([(one.address, f"{one.host} nodes") for one in group])
    # One that is pending may have no name yet.
    listed = [{"InstanceId": one.name, "PrivateDnsName": one.host} for one in group] + [{"PrivateDnsName": ""}]
    (containers.folder / "instances.json").write_text(json.dumps({"Reservations": [{"Instances": listed}]}))
    template = (containers.folder / "acme-corp/cloudformation.yaml").read_text()
    boot(group[-count:], lambda _: textwrap.dedent(re.search(r"Fn::Base64: \|\n(.*?\n)  \w", template, re.DOTALL)[1]))


def certify(stem: pathlib.Path, *more: object) -> None:
    """Makes a key and a certificate, by default an authority's."""
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={stem.name}",
        "-keyout", f"{stem}.key", "-out", f"{stem}.crt", *more)


@contextlib.contextmanager
def sidecar(folder: pathlib.Path, identity: str, signer: str = "mesh", node: Machine | None = None) -> Iterator[None]:
    """Runs Envoy with this identity, beside a node or else beside this script."""
    home = pathlib.Path(tempfile.mkdtemp(prefix=identity, dir=folder))
    shutil.copy(folder / "mesh.crt", home / "ca.crt")
    certify(home / "tls", "-CA", folder / f"{signer}.crt", "-CAkey", folder / f"{signer}.key",
            "-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=URI:spiffe://example.org/{identity}")
    config = (DEPLOY / f"gateways/mesh-{'node' if node else 'client'}.yaml").read_text()
    (home / "envoy.yaml").write_text(config.replace("/mesh/", f"{home}/").replace("/certs/", f"{folder}/acme-corp/certs/"))
    within = ["ip", "netns", "exec", node.read("network")] if node else []
    with serving(home, *within, "envoy", "-c", home / "envoy.yaml", "--concurrency", 1, "--disable-hot-restart") as process:
        process.await_log("starting workers")
        if not node:
            lab.until("the sidecar listens", 10, lambda: lab.Resp(7379)).close()
        yield


def enter(root, words):
    """Becomes a command in a container, with the image's variables and those of its file `env`."""
    env = {"PATH": "/usr/bin", "PREDIS_DATA_DIR": "/data"}
    # A machine's trainer shares the node's folder here, but is a container with no variables of its own.
    if "WITHOUT_ENV" not in os.environ:
        env.update(line.split("=", 1) for line in (root / "env").read_text().splitlines())
    # As runc does.
    if pathlib.Path("/dev/stdin").is_fifo():
        os.fchown(0, USER, USER)
    network = ["ip", "netns", "exec", (root / "network").read_text()]
    rest = [shutil.which("unshare"), "--mount-proc", f"--root={root}", f"--setuid={USER}", f"--setgid={USER}"]
    os.execve(shutil.which("ip"), network + rest + words, env)


if __name__ == "__main__":
    enter(pathlib.Path(sys.argv[1]), sys.argv[2:])
