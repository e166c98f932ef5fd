"""Runs the startup scripts of cloud machines with real nodes, each on a loopback address of its own.

`machine_tools.sh` replaces the programs that would reach Docker, systemd or a cloud.
"""

import json
import os
import random
import re
import shutil
import signal
import ssl
import subprocess
import textwrap
from pathlib import Path

import redis

from harness import wait_until
from harness.tools import require_program
from ops.aws import Account

DEPLOY = Path(__file__).parents[2] / "deploy"
TOOLS = ["aws", "chown", "curl", "dnf", "docker", "sleep", "systemctl"]


class Cloud:
    """A deployment's folder, and a directory with the state of its cloud."""

    def __init__(self, lab, *flags):
        require_program("jq")
        require_program("openssl")
        self.lab = lab
        self.directory = lab.directory / "cloud"
        self.folder = lab.directory / "acme"
        network = f"127.{random.randrange(100, 250)}.{random.randrange(250)}"
        self.addresses = [f"{network}.{number}" for number in range(1, 7)]
        (self.directory / "bin").mkdir(parents=True)
        for tool in TOOLS:
            (self.directory / "bin" / tool).symlink_to(Path(__file__).with_name("machine_tools.sh"))
        self.deploy("--host", ",".join(self.addresses), *flags)
        self.aws = Account(lab, identity_file=None)
        mocks = f'url = "{self.aws.cloudwatch.url}"\nmetadata_url = "{self.aws.metadata.url}"\n'
        (self.directory / "cloudwatch.toml").write_text(mocks)
        self.store_secret()

    def predis(self, *words):
        result = subprocess.run([self.lab.binary, *map(str, words)], capture_output=True, text=True, check=False)
        if result.returncode:
            raise ChildProcessError(result.stderr)
        return result.stdout

    def deploy(self, *flags):
        self.predis("deploy", "--customer-id", "acme", "--out", self.lab.directory, "--no-start", *flags)

    def store_secret(self):
        shutil.copy(self.folder / "secret.json", self.directory / "secret.new")
        (self.directory / "secret.new").replace(self.directory / "secret")

    def token(self, user):
        return json.loads((self.folder / "auth_tokens.json").read_text())[user]["token"]

    def user_data(self):
        template = (self.folder / "cloudformation.yaml").read_text()
        return textwrap.dedent(re.search(r"Fn::Base64: \|\n(.*?\n)  \w", template, re.DOTALL)[1])

    def terraform_scripts(self, regions):
        """Returns the scripts of the module `cluster`, for one node in each of these regions. The home region is `h`."""
        tofu = require_program("tofu", "terraform")
        module = shutil.copytree(DEPLOY / "terraform/cluster", self.directory / "terraform/cluster")
        shutil.copytree(DEPLOY / "cloud", self.directory / "cloud")
        nodes = {
            f"n{number}": {"region": region, "zone": str(number), "ip": self.addresses[number], "subnet": "s"}
            for number, region in enumerate(regions)
        }
        variables = {"name": "acme", "image": "predis", "memory": "32mb", "home": "h", "witness": "w", "round_trip_ms": 20}
        (module / "terraform.tfvars.json").write_text(json.dumps(variables | {"client_cidrs": [], "nodes": nodes}))
        subprocess.run([tofu, "apply", "-auto-approve"], cwd=module, capture_output=True, check=True)
        outputs = json.loads((module / "terraform.tfstate").read_text())["outputs"]
        head = "install_tools() { :; }; read_secret() { aws secretsmanager get-secret-value; }\n"
        return [head + node["script"] for node in outputs["nodes"]["value"].values()]

    def boot(self, scripts):
        """Starts a new machine for each number and script, and waits until all scripts have succeeded."""
        machines = [Machine(self, number, script) for number, script in scripts.items()]
        assert [machine.process.wait(240) for machine in machines] == [0] * len(machines)
        return machines


class Machine:
    def __init__(self, cloud, number, script):
        self.cloud = cloud
        self.name = f"n{number}"
        self.address = cloud.addresses[number]
        self.home = cloud.lab.directory / self.name
        shutil.rmtree(self.home, ignore_errors=True)
        self.home.mkdir()
        (cloud.directory / f"{self.name}.instance").write_text(
            json.dumps({"InstanceId": self.name, "PrivateDnsName": self.address})
        )
        (self.home / "script").write_text(re.sub("/usr/local/sbin|/etc/systemd/system", str(self.home), script))
        variables = {"NODE_HOME": self.home, "CLOUD": cloud.directory, "ADDRESS": self.address, "BINARY": cloud.lab.binary}
        env = {name: str(value) for name, value in variables.items()}
        env["PATH"] = f"{cloud.directory}/bin:{os.environ['PATH']}"
        self.process = cloud.lab.spawn(self.name, "bash", "script", cwd=self.home, env=env)

    def power_off(self):
        os.killpg(self.process.pid, signal.SIGKILL)

    def read(self, name):
        return (self.home / name).read_text()

    def runs(self, container):
        return (self.home / f"{container}.pid").exists()

    def ctl(self, *words, token_file=None):
        token_file = token_file or self.cloud.folder / "tokens/admin.token"
        files = ["--tls-ca", self.cloud.folder / "certs/ca.crt", "--token-file", token_file]
        return json.loads(self.cloud.predis("ctl", "--json", "--addr", f"{self.address}:7379", *files, *words))

    def client(self, token):
        ca = self.cloud.folder / "certs/ca.crt"
        return redis.Redis(self.address, 6380, username="app", password=token, ssl=True, ssl_ca_certs=ca, socket_timeout=30)

    def wait_for_certificate(self):
        """Waits until the node presents the certificate that is in the deployment's folder."""
        wanted = (self.cloud.folder / "certs/server.crt").read_text()

        def is_presented():
            return ssl.get_server_certificate((self.address, 6380), timeout=10).split() == wanted.split()

        wait_until(is_presented, f"{self.name} presents the new certificate", interval=0.5)
