"""`predis deploy`, from a dry run to a cluster on Docker that is rotated, upgraded and removed.

usage: deploy.py PREDIS [PART ...] [--base-port 27001] [--dry-run-s 1] [--deploy-s 60] [--steps STEP,...]

files   dry runs, hostile ids and values, modes, the wrapper script
cost    `plan` and `prices`
docker  builds the image and takes acme-corp through its life; skipped where no engine answers. Needs compose.
        Nothing is pulled: Prometheus runs if its image is there, Grafana and Datadog never do
"""

import argparse
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import ssl
import subprocess
import sys
import time

import redis

import lab
from rollouts import Checker, load, repeating

ROOT = pathlib.Path(__file__).resolve().parents[2]
IMAGE = "predis-acceptance"
OURS = "--filter=label=com.docker.compose.project=acme-corp-predis"
BLUE = ["blue-1", "blue-2", "blue-3"]
PACE = ["--step", "50%", "--every", "3s"]
KEYS = [b"kept:%d" % number for number in range(500)]
OPTIONS = argparse.Namespace()


def call(*words, codes=(0,), **how):
    """Runs a program, which is to end with one of `codes`, if there are any."""
    words = list(map(str, words))
    done = subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=400, check=False, **how)
    if codes and done.returncode not in codes:
        raise lab.Failed(f"{' '.join(words)}: {done.returncode}, {done.stdout[-500:]}{done.stderr[-2000:]}")
    return done


class Customer:
    """The folder of acme-corp and its containers."""

    def __init__(self, predis, base, folder):
        self.predis, self.port, self.folder, self.home = predis, base, folder, folder / "deployments/acme-corp"
        self.command = [predis, "deploy", "--out", self.home.parent, "--customer-id", "acme-corp"]
        self.authority = str(self.home / "certs/ca.crt")
        # Every secret that it has had, and all text in which none may be.
        self.secrets, self.public = set(), set()

    def deploy(self, *words, **how):
        """`predis deploy`."""
        done = call(*self.command, *words, **how)
        self.public.add(done.stdout + done.stderr)
        if self.home.exists():
            self.secrets |= {self.token(user) for user in ("admin", "app", "reader", "monitor", "trainer")}
            self.secrets.add(self.read("trainer/signing.key").splitlines()[1])
            self.secrets |= {self.read(key).splitlines()[2] for key in ("authority/ca.key", "certs/server.key")}
            self.secrets |= set(re.findall(r"(?:PASSWORD|KEY)=(.+)", self.read(".env")))
        return done

    def read(self, path):
        """One of its files."""
        return (self.home / path).read_text(encoding="utf-8")

    def token(self, user):
        """A user's."""
        return self.read(f"tokens/{user}.token").strip()

    def files(self):
        """When each file was written, but for the nodes' own."""
        paths = [path for path in self.home.rglob("*") if path.is_file() and not path.is_relative_to(self.home / "data")]
        return {str(path.relative_to(self.home)): path.stat().st_mtime_ns for path in paths}

    def has_secret(self, text):
        """Whether one stands in the text."""
        return any(secret in text for secret in self.secrets)

    def ask(self, *words, **how):
        """The JSON of a command that asks the cluster as admin."""
        access = [f"--addr=127.0.0.1:{self.port + 200}", "--tls-authority=certs/ca.crt", "--token-file=tokens/admin.token"]
        return json.loads(call(self.predis, *words, *access, "--json", cwd=self.home, **how).stdout)

    def client(self):
        """As the guide has it."""
        access = {"ssl": True, "ssl_ca_certs": self.authority, "username": "app", "password": self.token("app")}
        return redis.RedisCluster("127.0.0.1", self.port, **access)

    def connect(self, offset):
        """To a port above the first, as nobody."""
        return lab.Resp(self.port + offset, tls=ssl.create_default_context(cafile=self.authority))

    def compose(self, *words):
        """Compose of either kind."""
        is_plugin = call("docker", "compose", "version", codes=()).returncode == 0
        return call(*(["docker", "compose"] if is_plugin else ["docker-compose"]), *words, cwd=self.home)

    def note_arguments(self):
        """Keeps the arguments of all that runs in its folder."""
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "cwd").readlink() == self.home:
                    self.public.add((process / "cmdline").read_text(errors="replace"))
        time.sleep(0.05)

    def note_logs(self):
        """Keeps what Docker shows of the nodes."""
        for name, one in containers().items():
            done = call("docker", "logs", one["Id"], codes=())
            self.public |= {done.stdout + done.stderr, json.dumps(one)}
            (self.folder / f"{name}-{one['Id'][:8]}.log").write_text(done.stdout + done.stderr)


def files(acme, checks):
    """All that needs no engine."""
    slowest = 0
    for kind in ("docker", "kubernetes", "aws", "terraform"):
        for monitoring in ("prometheus", "datadog", "none"):
            began = time.monotonic()
            said = acme.deploy("--deployment-type", kind, "--cache-memory", 16, "--monitoring", monitoring, "--dry-run")
            slowest = max(slowest, time.monotonic() - began)
            checks.that("********" in said.stdout and "PRIVATE KEY" not in said.stdout, f"{kind}: nothing is masked")
    print(f"    the slowest dry run: {slowest:.2f} s; {load()}")
    checks.that(slowest <= OPTIONS.dry_run_s, f"a dry run took {slowest:.2f} s")

    hostile = ["; touch x", "../../x", "a b", 'abc"d', "abc'd", "abc$(touch x)", "abc`id`", "abc\nd: e", "abc\n", "a{{1}}"]
    ids = [*hostile, "", "ab", "Acme", "a" * 51, "1abc", "-abc", "a_b", "abc/d", "acmé"]
    lines = [[f"--customer-id={text}"] for text in ids]
    flags = ["image", "region", "host", "set=log", "parameter=VpcId", "cache-memory", "monitoring", "deployment-type"]
    flags += ["datadog-site", "trainer"]
    values = [f"--{flag}={text}" for flag in flags for text in hostile]
    values += [f"--cache-memory={size}" for size in ("0", "-1", "nan", "inf", "1kb")]
    values += ["--nodes=2", "--nodes=50", "--cpus=0", "--cpus=nan", "--port-offset=65000", "--set=insecure=true", "--rotate"]
    for line in lines + [["--customer-id=acme-corp", value] for value in values]:
        done = call(acme.predis, "deploy", "--no-start", *line, codes=(), cwd=acme.folder)
        checks.that(done.returncode == 2 and done.stderr, f"{line}: {done.returncode}, {done.stderr}")
    for text in ("abc", "a" * 50, "a-1-"):
        call(acme.predis, "deploy", "--dry-run", "--customer-id", text, cwd=acme.folder)
    checks.that(not list(acme.folder.iterdir()), "a dry run or a refusal has written something")

    (acme.folder / "key").write_text("a-made-up-key\n")
    acme.deploy("--no-start", "--monitoring", "datadog", "--datadog-key-file", acme.folder / "key", umask=0)
    written = acme.files()
    checks.that(acme.home.stat().st_mode & 0o777 == 0o700, "the folder is open")
    checks.that(len(acme.secrets) == 10, "secrets are used twice")
    for path in written:
        mode = (acme.home / path).stat().st_mode & 0o777
        is_private = acme.has_secret(acme.read(path)) or path.startswith("console/")
        checks.that(mode == (0o600 if is_private else 0o644), f"{path} has the mode {mode:o}")
    shown = acme.deploy("--dry-run", "--json").stdout
    checks.that({file["path"] for file in json.loads(shown)["files"]} == set(written), "a dry run shows other files")
    wrapper, env = [ROOT / "deploy/deploy_customer_secure.sh", *acme.command[2:]], {**os.environ, "PREDIS": acme.predis}
    checks.that(call(*wrapper, "--dry-run", "--json", env=env).stdout == shown, "the wrapper says something else")
    call(*wrapper, "--dry-run", "--image", "a --json", env=env, codes=[2])
    acme.deploy("--no-start")
    acme.deploy("--dry-run", "--rotate", "--nodes", 5)
    acme.deploy("--no-start", "--remove", codes=[2])
    checks.that(acme.files() == written, "files have changed without a cause")
    checks.that(not any(map(acme.has_secret, acme.public)), "a secret was printed")
    acme.deploy("--no-start", "--remove", "--yes")
    checks.that(not acme.home.exists(), "the folder is left")


def cost(acme, checks):
    """A plan meets what is asked, adds up, and follows the price file."""
    example, path = call(acme.predis, "deploy", "prices").stdout, acme.folder / "prices.toml"
    line = [acme.predis, "deploy", "plan", "--memory=500gb", "--rate=200000", "--regions=us-east-1,eu-west-1", "--json"]

    def planned(prices, *more):
        path.write_text(prices)
        return json.loads(call(*line, "--prices", path, *more).stdout)

    answer, free = planned(example, "--max-latency=30ms"), planned(example)["plan"]
    plan = answer["plan"]
    checks.that([site["role"] for site in plan["sites"]] == ["home", "copy", "witness"], f"the sites: {plan}")
    checks.that(all(client["read_ms"] <= 30 for client in plan["clients"]), f"the latency: {plan}")
    checks.that(abs(sum(site["month"] for site in plan["sites"]) + plan["transfer"] - plan["month"]) < 1, f"the sum: {plan}")
    for site in plan["sites"]:
        memory = int(re.search(rf'"{site["instance"]}".*memory_gb = (\d+)', example)[1])
        checks.that(site["nodes"] * memory * 0.75 >= 500 * site["copies"], f"the keys do not fit: {site}")
    bound = next(one["month"] for one in answer["constraints"] if "30 ms" in one["constraint"])
    checks.that(abs(plan["month"] - free["month"] - bound) < 1, f"the bound is said to cost {bound}")
    doubled = re.sub(r"((?:hour|transfer_\w+) = )([\d.]+)", lambda found: f"{found[1]}{2 * float(found[2])}", example)
    checks.that(abs(planned(doubled)["plan"]["month"] - 2 * free["month"]) < 1, "twice the prices are not twice the sum")
    near = planned(example + "us-east-1.eu-west-1 = 20\n", "--max-latency=30ms")["plan"]
    checks.that(len(near["sites"]) == 1, f"a measured round trip is not heeded: {near}")
    for old, new, named in [("hour = ", "hour = -", "hour"), ("hour", "huor", "huor"), ("eu-west-1", "moon", "eu-west-1")]:
        path.write_text(example.replace(old, new))
        checks.that(named in call(*line, "--prices", path, codes=[2]).stderr, f"{named} is not named")


def containers():
    """`docker inspect`, by service."""
    ids = call("docker", "ps", "--all", "--quiet", OURS).stdout.split()
    found = json.loads(call("docker", "inspect", *ids).stdout) if ids else []
    return {one["Config"]["Labels"]["com.docker.compose.service"]: one for one in found}


def nodes():
    """Those that are nodes."""
    return {name: one for name, one in containers().items() if name.startswith(("blue-", "green-"))}


def boots():
    """When each node started."""
    return {name: one["State"]["StartedAt"] for name, one in nodes().items()}


def build(acme):
    """The image under three tags, and one whose node does not start."""
    context = acme.folder / "context"
    call(ROOT / "deploy/rootfs.sh", acme.predis, context / "target/rootfs")
    for name in ("Dockerfile", ".dockerignore"):
        shutil.copy(ROOT / name, context)
    tags = [f"--tag={IMAGE}:{tag}" for tag in (1, 2, 3)]
    call("docker", "build", "--build-arg", "ROOTFS=prebuilt", *tags, context)
    (context / "Dockerfile").write_text(f'FROM {IMAGE}:1\nCMD ["server", "--broken"]\n')
    call("docker", "build", f"--tag={IMAGE}:broken", context)
    shutil.rmtree(context)
    image = json.loads(call("docker", "inspect", f"{IMAGE}:1").stdout)[0]
    print(f"    the image has {image['Size'] / 1e6:.1f} MB")


def first(acme, checks):
    """From nothing to a cluster with keys."""
    began = time.monotonic()
    said = acme.deploy("--monitoring=none", f"--image={IMAGE}:1", "--cpus=1", f"--port-offset={acme.port - 7001}").stdout
    took = time.monotonic() - began
    print(f"    deployed and checked in {took:.1f} s; {load()}")
    checks.that(took <= OPTIONS.deploy_s, f"deploying took {took:.1f} s")
    wanted = ("TLS", "token", "SET and GET", "metrics", "console", "trainer")
    checks.that(all(f"ok  {check}" in said for check in wanted), f"it checked: {said}")
    with acme.client() as client:
        checks.that(all(client.set(key, key) for key in KEYS), "SET")
    lab.until("the default tenant has shadow caches", 15, lambda: "s3fifo" in str(acme.ask("ctl", "models", "shadows")), 1)


def whole(acme, checks, image, when):
    """Blue, the console and the trainer alone are there, with this image, the same addresses and all keys."""
    images = {name: one["Config"]["Image"] for name, one in containers().items()}
    checks.that(images == dict.fromkeys([*BLUE, "console", "trainer"], image), f"{when}: the containers are {images}")
    members = sorted((node["name"], node["status"], node["resp_addr"]) for node in acme.ask("ctl", "nodes")["nodes"])
    wanted = [(name, "up", f"127.0.0.1:{acme.port + number}") for number, name in enumerate(BLUE)]
    checks.that(members == wanted, f"{when}: the members are {members}")
    with acme.client() as client:
        checks.that([client.get(key) for key in KEYS] == KEYS, f"{when}: keys are lost")


@contextlib.contextmanager
def unnoticed(acme, checks, what):
    """A cluster client sees no error and no wrong value meanwhile."""
    with acme.client() as client:
        checker, began = Checker(client), time.monotonic()
        with repeating(checker.step):
            yield
    took, longest = time.monotonic() - began, f"the longest GET and SET {1000 * checker.longest_s:.0f} ms"
    print(f"    {what}: {took:.1f} s, {len(checker.faults)} of {checker.calls} calls failed, {longest}; {load()}")
    checks.that(checker.calls and not checker.faults, f"{what}: {checker.faults[:3]}")


def guarded(acme, checks):
    """What Docker says of the containers, and whom the nodes let in."""
    for name, one in containers().items():
        host = one["HostConfig"]
        writable = [] if name == "trainer" else ["/data"]
        holds = {
            "read-only": host["ReadonlyRootfs"] and [m["Destination"] for m in one["Mounts"] if m["RW"]] == writable,
            "without capabilities": host["CapDrop"] == ["ALL"] and not host["CapAdd"] and not host["Privileged"],
            "without new privileges": "no-new-privileges:true" in host["SecurityOpt"],
            "without root": one["Config"]["User"].split(":")[0] not in ("", "0", "root"),
            "limited": host["Memory"] and host["PidsLimit"] and (host["NanoCpus"] or host["CpuQuota"]),
            "on loopback": {port["HostIp"] for ports in host["PortBindings"].values() for port in ports}
            == (set() if name == "trainer" else {"127.0.0.1"}),
            "in its own network": list(one["NetworkSettings"]["Networks"]) == ["acme-corp-predis_default"],
        }
        for what, held in holds.items():
            checks.that(held, f"{name} is not {what}")
    lab.until("healthy", 45, lambda: all(one["State"]["Health"]["Status"] == "healthy" for one in nodes().values()), 1)
    with acme.connect(101) as proxy:
        checks.that(str(proxy.call("GET", KEYS[0])).startswith("NOAUTH"), "anybody may read")
        proxy.call("AUTH", "reader", acme.token("reader"))
        checks.that(proxy.call("MGET", *KEYS) == KEYS, "reader does not get all keys from a proxy endpoint")
        checks.that(str(proxy.call("SET", "a", "b")).startswith("NOPERM"), "reader may write")


def guide(acme, checks):
    """Its snippets as they stand, but for those that demonstrations.py runs."""
    (acme.folder / "predis").symlink_to(acme.predis)
    how = {"cwd": acme.home, "env": {**os.environ, "PATH": f"{acme.folder}:{os.environ['PATH']}"}}
    ping, python, operate, *_ = re.findall(r"```\w+\n(.*?)```", acme.read("ONBOARDING.md"), re.S)
    if shutil.which("redis-cli"):
        checks.that("PONG" in call("sh", "-ec", ping, **how).stdout, "the guide's redis-cli")
    else:
        print("    skipped: there is no redis-cli")
    checks.that("kept:1" in call(sys.executable, "-c", python + "print(cache.get('kept:1'))", **how).stdout, "its Python")
    checks.that("blue-3" in call("sh", "-ec", operate, **how).stdout, "its commands for operators")


def again(acme, checks):
    """A second run changes nothing."""
    before = acme.files(), boots(), acme.ask("ctl", "users", "list")
    changed = json.loads(acme.deploy("--json").stdout)["changed"]
    checks.that(not changed and before == (acme.files(), boots(), acme.ask("ctl", "users", "list")), f"changed: {changed}")


def namesake(acme, checks):
    """The same id in another folder leaves these containers alone."""
    before, other = boots(), Customer(acme.predis, acme.port, acme.folder / "other")
    line = ["--monitoring=none", f"--image={IMAGE}:1", f"--port-offset={acme.port - 7001}"]
    code = call(*other.command, *line, codes=()).returncode
    checks.that(code and boots() == before, "a run in another folder has taken the containers over")


def reports(acme, checks):
    """Compliance and advice, of the live cluster. Its keys never expire."""
    for standard, fails in {"soc2": [], "hipaa": [], "gdpr": ["Keys expire"], "pci-dss": ["Keys expire"]}.items():
        page = acme.folder / f"{standard}.html"
        found = acme.ask("compliance", "check", "--standard", standard, "--html", page, codes=[len(fails)])["findings"]
        checks.that([one["control"] for one in found if one["result"] == "fail"] == fails, f"{standard}: {found}")
        checks.that(any(one["result"] == "pass" and "3 of 3" in one["evidence"] for one in found), f"{standard}: no TLS")
        checks.that(all(one["evidence"] and (one["remedy"] or one["result"] == "pass") for one in found), f"{found}")
        checks.that(all(one["control"] in page.read_text() for one in found), f"{standard}: the page lacks a control")
        acme.public.add(page.read_text())
    advice = acme.ask("deploy", "advise", "--instance", "r7i.2xlarge")["advice"]
    checks.that(any(one["month"] and "3 nodes" in one["evidence"] for one in advice), f"the advice is {advice}")


def rotate(acme, checks):
    """New secrets hold at once, and old tokens for the overlap."""

    def is_taken(token):
        with acme.connect(0) as node:
            return node.call("AUTH", "app", token) == "OK"

    def shown(number):
        with acme.connect(number) as node:
            return node.socket.getpeercert(binary_form=True)

    old, known, started = acme.token("app"), len(acme.secrets), boots()
    with unnoticed(acme, checks, "rotating"):
        acme.deploy("--rotate")
    checks.that(len(acme.secrets) == known + 7, "five tokens, the key and the password are not all new")
    checks.that(is_taken(old) and is_taken(acme.token("app")), "the old and the new token do not both work")
    certificate = ssl.PEM_cert_to_DER_cert(acme.read("certs/server.crt"))
    lab.until("all show the new certificate", 5, lambda: all(shown(number) == certificate for number in range(3)))
    acme.deploy("--rotate", "--overlap", "1s")
    lab.until("the old token ends", 10, lambda: not is_taken(old), 0.5)
    checks.that(boots() == started, "rotating has restarted nodes")


def monitored(acme, checks):
    """Compose takes the files, and Prometheus reaches every node."""
    (acme.folder / "key").write_text("a-made-up-key\n")
    try:
        for words in (["datadog", "--datadog-key-file", acme.folder / "key"], ["prometheus"]):
            acme.deploy("--no-start", "--monitoring", *words)
            checks.that(words[0] in acme.compose("config", "--services").stdout, f"there is no service {words[0]}")
        image = re.search(r"prom/prometheus:\S+", acme.read("docker-compose.yml"))[0]
        if call("docker", "image", "inspect", image, codes=()).returncode:
            print(f"    skipped: there is no image {image}")
            return
        acme.compose("up", "--detach", "prometheus")

        def targets():
            found = json.loads(lab.http(acme.port - 7001 + 9091, "/api/v1/targets")[1])["data"]["activeTargets"]
            return sorted((one["scrapeUrl"].partition(":")[0], one["health"]) for one in found)

        expected = [("http", "up")] * 2 + [("https", "up")] * 3
        lab.until("the console, the trainer and, over TLS, three nodes are up", 60, lambda: targets() == expected, 1)
    finally:
        acme.deploy("--monitoring", "none")
    checks.that("prometheus" not in containers(), "Prometheus is left")


def upgrade(acme, checks):
    """Another image."""
    with unnoticed(acme, checks, "upgrading"):
        acme.deploy("--image", f"{IMAGE}:2", *PACE)
    whole(acme, checks, f"{IMAGE}:2", "upgraded")


def broken(acme, checks):
    """Releases that refuse clients, do not exist, or do not start leave blue as it is."""

    def crowd():
        with contextlib.ExitStack() as held:
            for offset in (0, 50) * 4:
                with contextlib.suppress(OSError):
                    held.enter_context(acme.connect(offset)).call("AUTH", "app", acme.token("app"))
        time.sleep(0.1)

    spec, started = acme.read("deployment.json"), boots()
    with repeating(crowd):
        said = acme.deploy("--set", "max_clients=1", "--every", "5s", codes=[1]).stderr
    checks.that("calls failed" in said, f"a release that refuses clients: {said}")
    for tag, named in (("missing", "docker build"), ("broken", "--help")):
        with unnoticed(acme, checks, f"a {tag} image"):
            said = acme.deploy("--image", f"{IMAGE}:{tag}", *PACE, codes=[1, 2]).stderr
        checks.that(named in said, f"a {tag} image: {said}")
    checks.that((acme.read("deployment.json"), boots()) == (spec, started), "a broken release has left something")
    whole(acme, checks, json.loads(spec)["blue"]["image"], "gone back")


def cut_short(acme, image, words):
    """Kills an upgrade when it has said these words."""
    run = lab.Process(acme.predis, [*acme.command[1:], "--image", image, *PACE], acme.folder / "cut.log")
    run.log.unlink(missing_ok=True)
    run.before_exec = os.setsid
    run.start()
    try:
        run.await_log(words, 180)
    finally:
        if run.alive():
            os.killpg(run.child.pid, signal.SIGKILL)
            run.child.wait()


def interrupted(acme, checks):
    """An upgrade is cut short at each stage and completed; another is called off by naming the old image."""
    with unnoticed(acme, checks, "an upgrade in four runs"):
        for words in ("running at 50%", "the rollout to green succeeded", "removing the green nodes"):
            cut_short(acme, f"{IMAGE}:3", words)
        acme.deploy(*PACE)
    whole(acme, checks, f"{IMAGE}:3", "completed")
    cut_short(acme, f"{IMAGE}:1", "running at 50%")
    acme.deploy("--image", f"{IMAGE}:3", *PACE)
    whole(acme, checks, f"{IMAGE}:3", "called off")


def stops(acme, checks):
    """One node, then all, end by themselves within their grace, and the next run starts them."""
    for names in (BLUE[:1], BLUE):
        began = time.monotonic()
        acme.compose("stop", *names)
        print(f"    {len(names)} stopped in {time.monotonic() - began:.1f} s; {load()}")
        now = containers()
        checks.that(all(now[name]["State"]["ExitCode"] == 0 for name in names), f"{names} did not end by themselves")
        acme.deploy()
        if names != BLUE:
            whole(acme, checks, now["blue-1"]["Config"]["Image"], "started again")


def grows(acme, checks):
    """A fourth node."""
    with unnoticed(acme, checks, "growing"):
        checks.that("4 up" in acme.deploy("--nodes", 4).stdout, "there is no fourth node")


STEPS = [guarded, guide, again, reports, rotate, monitored, upgrade, broken, interrupted, stops, grows, namesake]


def docker(acme, checks):
    """The life of a deployment."""
    if not shutil.which("docker") or call("docker", "ps", codes=()).returncode:
        print("    skipped: no Docker engine answers")
        return
    if containers():
        raise lab.Failed("this engine has an acme-corp already, which is left alone")
    try:
        build(acme)
        with repeating(acme.note_arguments):
            first(acme, checks)
            for step in STEPS:
                if not OPTIONS.steps or step.__name__ in OPTIONS.steps:
                    attempt(step, acme, checks)
                    acme.note_logs()
        checks.that(not any(map(acme.has_secret, acme.public)), "a secret is in output, logs, arguments or docker inspect")
        acme.deploy("--remove", codes=[2])
        checks.that(containers(), "--remove has not asked")
        acme.deploy("--remove", "--yes")
        checks.that(not containers() and not acme.home.exists(), "containers or the folder are left")
        for kind in ("network", "volume"):
            checks.that(not call("docker", kind, "ls", "--quiet", OURS).stdout, f"a {kind} is left")
    finally:
        acme.note_logs()
        call("docker", "rm", "--force", *(one["Id"] for one in containers().values()), codes=())
        for kind in ("network", "volume"):
            call("docker", kind, "rm", *call("docker", kind, "ls", "--quiet", OURS).stdout.split(), codes=())
        call("docker", "rmi", *(f"{IMAGE}:{tag}" for tag in ("broken", 1, 2, 3)), codes=())


def attempt(step, acme, checks):
    """What fails is counted, and the rest goes on."""
    try:
        step(acme, checks)
    except Exception as failure:
        checks.that(False, f"{step.__name__}: {type(failure).__name__}: {failure}")


def run(part, predis, base, folder, checks):
    """One part."""
    attempt(part, Customer(predis, base, folder), checks)


def main():
    """Takes its options, and leaves the other arguments to `lab`."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    names = [step.__name__ for step in STEPS]
    parser.add_argument("--dry-run-s", type=float, default=1)
    parser.add_argument("--deploy-s", type=float, default=60)
    parser.add_argument("--steps", type=lambda text: text.split(","), default=[], help=f"of docker: {', '.join(names)}")
    _, sys.argv[1:] = parser.parse_known_args(namespace=OPTIONS)
    if unknown := set(OPTIONS.steps) - set(names):
        parser.error(f"there is no step {', '.join(sorted(unknown))}")
    lab.run_parts("deploy", {"files": files, "cost": cost, "docker": docker}, 27001, run)


if __name__ == "__main__":
    main()
