"""The life of Helm releases. test_kubernetes.py runs each of these tests in namespaces of its own.

The API server, the controllers, the nodes and the S3 server are real. The kubelet and the load balancers are mocks.
"""

import json
import ssl
import time
import urllib.request
from collections import defaultdict
from functools import partial

import pytest
import redis
import yaml

import lab as acceptance
from clouds_kubernetes import add_storage_class
from clouds_lab import DEPLOY, ENTER, KEYS, NAME, attempt, deploy, run, serving

from .helm_release import IMAGE, Release, Writer, until
from .kubernetes_changes import kubelet  # noqa: F401
from .load_balancers import LoadBalancers

S3_HOST, S3_PORT = "10.77.0.254", 28333
S3_KEYS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test-secret"}
S3_VARIABLES = {"AWS_ENDPOINT_URL": f"http://{S3_HOST}:{S3_PORT}", "AWS_EC2_METADATA_DISABLED": "true"}
CERTIFICATE_LIFETIME_S = 300


@pytest.fixture
def release(kubelet, lab):  # noqa: F811
    """Returns the release in a namespace."""
    add_storage_class("standard", is_default=True)
    return partial(Release, kubelet, lab.binary, lab.directory)


@pytest.fixture
def bucket(kubelet, tmp_path, monkeypatch):  # noqa: F811
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    credentials = [{"accessKey": S3_KEYS["AWS_ACCESS_KEY_ID"], "secretKey": S3_KEYS["AWS_SECRET_ACCESS_KEY"]}]
    identity = {"name": "test", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"]}
    (tmp_path / "s3.json").write_text(json.dumps({"identities": [identity]}))
    (tmp_path / "s3").mkdir()
    flags = [f"-dir={tmp_path}/s3", "-ip=127.0.0.1", f"-s3.ip.bind={S3_HOST}", "-master.volumeSizeLimitMB=64", "-volume.max=100"]
    flags += ["-master.telemetry=false", "-volume.minFreeSpace=0"]
    with serving(tmp_path, "weed", "server", *flags, "-s3", f"-s3.port={S3_PORT}", f"-s3.config={tmp_path}/s3.json"):
        create = partial(run, "weed", "shell", "-master=127.0.0.1:9333", feed="s3.bucket.create -name backups\ns3.bucket.list\n")
        until("the S3 server listens", lambda: acceptance.Resp(S3_PORT, host=S3_HOST)).close()
        until("the bucket exists", lambda: "backups" in create())
        yield "s3://backups"


def write_keys(client):
    assert set(client.pipeline([("SET", key, key) for key in KEYS])) == {"OK"}


def has_keys(client):
    return client.pipeline([("GET", key) for key in KEYS]) == [key.encode() for key in KEYS]


def overfill(client, megabytes):
    for batch in range(megabytes):
        client.pipeline([("SET", f"filler:{batch}:{number}", "x" * 10_000) for number in range(100)])
    assert client.call("DBSIZE") < megabytes * 100, "the cache has evicted keys"


def immutable_fields(release):
    fields = ("selector", "serviceName", "volumeClaimTemplates")
    return {one["metadata"]["uid"]: [one["spec"][field] for field in fields] for one in release.get("statefulsets")}


def active(count):
    return [(f"predis-blue-{number}", "up", "active") for number in range(1, count + 1)]


def served_certificate(release):
    with release.client() as client:
        return client.socket.getpeercert()


def run_in_pod(release, name, *words):
    (pod,) = release.get("pods", f"--selector=app.kubernetes.io/name={name}")
    prefix = "" if release.namespace == NAME else f"{release.namespace}."
    return run(*ENTER, release.directory / "roots" / f"{prefix}{pod['metadata']['name']}", "predis", *words)


def backup_values(release, prefix):
    release.create_secret("s3", S3_KEYS)
    return {"to": prefix, "every": "1m", "keep": 2, "credentialsSecret": "s3", "env": S3_VARIABLES}


def test_a_year_in_the_life(release, bucket, old_predis, tmp_path):
    old = release(NAME)
    # The kubelet makes hard links to it.
    old.kubelet.programs["predis:old"] = tmp_path / "old-predis"
    run("install", old_predis, tmp_path / "old-predis")
    # With a full cache, each pod of the old image waits out its drain.
    (tmp_path / "old.yaml").write_text("drainSeconds: 10")
    flags = ["--cache-memory=24mb", "--image=predis:old", f"--values={tmp_path}/old.yaml"]
    deploy(old_predis, tmp_path, "--deployment-type=kubernetes", *flags)
    tokens = {user: (tmp_path / f"acme-corp/tokens/{user}.token").read_text().strip() for user in ("app", "admin")}
    old.create_secret("predis-admin", {"token": tokens["admin"]})
    connect = partial(old.client, token=tokens["app"])
    before = immutable_fields(old)
    with connect() as client:
        overfill(client, 40)

    with Writer(connect) as writer:
        values = {"groups": {"blue": {"image": IMAGE}}, "auth": {"adminSecret": "predis-admin"}, "drainSeconds": 120}
        old.helm(values, "--reuse-values")
        old.wait()
        assert immutable_fields(old) == before
        assert {pod["spec"]["containers"][0]["image"] for pod in old.get("pods")} == {IMAGE}
        with connect() as client:
            assert client.call("DBSIZE") > 1000, "the upgrade has kept the keys"
        for count in (5, 3):
            old.helm({"groups": {"blue": {"nodes": count}}}, "--reuse-values")
            old.wait()
            old.ctl("cluster", "wait", "--timeout=5m")
            assert old.nodes() == active(count)
            with connect() as client:
                overfill(client, 60)
    assert writer.count > 50
    assert writer.longest_gap_s < 30

    with connect() as client:
        client.pipeline([("DEL", f"filler:{batch}:{number}") for batch in range(60) for number in range(100)])
        write_keys(client)
    old.helm({"backup": backup_values(old, f"{bucket}/old") | {"tokenSecret": "predis-admin"}}, "--reuse-values")
    old.wait()
    until("a backup is complete", lambda: run_in_pod(old, "predis-backup", "ctl", "backup", "verify", f"{bucket}/old"))
    assert not old.kubelet.crashes
    old.kubectl("delete", "statefulsets,deployments", "--all")

    new = release("new").create_namespace()
    tls = {"lifetime": f"{CERTIFICATE_LIFETIME_S // 60}m", "renewSchedule": "* * * * *"}
    new.helm({"image": IMAGE, "tls": tls, "backup": backup_values(new, f"{bucket}/new")})
    first = new.secret("predis-tls")["tls.crt"]
    new.wait()
    expires_at = ssl.cert_time_to_seconds(served_certificate(new)["notAfter"])
    pods = {pod["metadata"]["uid"] for pod in new.get("pods", "--selector=app.kubernetes.io/name=predis")}
    # A restore is rejected while a backup runs, and the schedule takes its first one at once.
    until("a backup is complete", lambda: run_in_pod(new, "predis-backup", "ctl", "backup", "verify", f"{bucket}/new"))
    run_in_pod(new, "predis-backup", "ctl", "backup", "restore", f"--from={bucket}/old", "--other-cluster")
    with Writer(new.client) as writer:
        time.sleep(max(0, expires_at + 15 - time.time()))
    assert writer.longest_gap_s < 15
    assert new.secret("predis-tls")["tls.crt"] != first
    for number in (1, 2, 3):
        with new.client(host=f"predis-blue-{number}.predis-nodes.new.svc") as client:
            assert has_keys(client)
    assert pods == {pod["metadata"]["uid"] for pod in new.get("pods", "--selector=app.kubernetes.io/name=predis")}
    assert new.nodes() == active(3)
    assert run_in_pod(new, "predis-backup", "ctl", "backup", "verify", f"{bucket}/new")


def test_only_the_image(release):
    cache = release("cache").create_namespace()
    print(cache.helm({}, f"--set=image={IMAGE}", "--wait"))
    cache.wait()
    assert cache.nodes() == active(3)
    with cache.client() as client:
        write_keys(client)
    with acceptance.Resp(6380, tls=cache.tls(), host=cache.host) as anonymous:
        assert anonymous.call("GET", KEYS[0]).startswith("NOAUTH")
    names = {name for _, name in served_certificate(cache)["subjectAltName"]}
    assert {"predis", "predis.cache", "predis.cache.svc.cluster.local", "*.predis-nodes.cache.svc.cluster.local"} <= names
    roles = {user["name"]: user["role"] for user in cache.ctl("users", "list")["users"]}
    assert roles.items() >= {"app": "read_write", "monitor": "operator", "trainer": "admin"}.items()
    assert not cache.kubelet.crashes

    # The account that stays in the cluster reaches nothing but the certificates.
    for verb, target in [("get", "secret/predis-admin"), ("list", "secrets"), ("create", "secrets")]:
        account = "--as=system:serviceaccount:cache:predis-renew"
        assert attempt("kubectl", "auth", "can-i", verb, target, "--namespace=cache", account).stdout.strip() == "no"

    def secrets():
        return {name: cache.secret(f"predis-{name}") for name in ("ca", "tls", "admin", "app", "console", "trainer")}

    first = secrets()
    manifests = "".join(run("helm", "get", part, "predis", "--namespace=cache") for part in ("manifest", "hooks"))
    assert first["admin"]["token"].decode() not in manifests
    cache.helm({"image": IMAGE})
    assert secrets() == first

    # A deleted token is replaced, and a new name gets into the certificate.
    cache.kubectl("delete", "secret", "predis-app")
    cache.helm({"image": IMAGE, "service": {"extraNames": ["redis"]}})
    cache.wait()
    assert {name for name, data in secrets().items() if data != first[name]} == {"app", "tls"}
    with until("the new name is served", lambda: cache.client(host="redis.cache.svc")) as client:
        assert has_keys(client)
    cache.client(token=first["app"]["token"]).close()

    # A new CA or admin token would lock everyone out.
    for name in ("ca", "admin"):
        cache.kubectl("delete", "secret", f"predis-{name}")
        assert cache.try_helm({"image": IMAGE}).returncode
        log = max(cache.directory.glob("cache.predis-secrets-*.log"), key=lambda path: path.stat().st_mtime)
        assert "restore" in log.read_text()
        cache.create_secret(f"predis-{name}", first[name])
    assert "cannot be changed" in cache.try_helm({"image": IMAGE, "mode": "standalone"}).stderr

    # So would a new install on the old volumes.
    run("helm", "uninstall", "predis", "--namespace=cache")
    cache.kubectl("delete", "secret", "predis-admin", "predis-ca", "predis-tls", "predis-nodes")
    assert "restore the Secret predis-admin, or delete the claims" in cache.try_helm({"image": IMAGE}).stderr


def test_rendered_output(release):
    """The output of `helm template` is applied with its hooks first, as Argo CD does on every sync."""
    cache = release("cache").create_namespace()

    def sync(values):
        flags = [f"--namespace={cache.namespace}", "--values=-"]
        output = run("helm", "template", "predis", DEPLOY / "chart", *flags, feed=json.dumps(values))
        phases = defaultdict(list)
        for one in filter(None, yaml.safe_load_all(output)):
            phases[int(one["metadata"].get("annotations", {}).get("helm.sh/hook-weight", 100))].append(one)
        for weight, objects in sorted(phases.items()):
            manifests = yaml.safe_dump_all(objects)
            if weight < 100:
                cache.kubectl("delete", "--ignore-not-found", "--filename=-", feed=manifests)
            cache.kubectl("apply", "--filename=-", feed=manifests)
            if weight < 100:
                until("the hooks have succeeded", lambda: all(job["status"].get("succeeded") for job in hooks()))

    def hooks():
        return [job for job in cache.get("jobs") if "helm.sh/hook" in job["metadata"]["annotations"]]

    # The certificate appears only after the hooks have run, as one from cert-manager does.
    values = {"image": IMAGE, "tlsSecret": "predis-tls", "groups": {"blue": {"nodes": 4}}}
    sync(values)
    certs = cache.directory / "certs"
    run(cache.binary, "certs", "init", f"--out={certs}", f"--host={cache.host},*.predis-nodes.cache.svc")
    files = {"ca.crt": "ca.crt", "tls.crt": "node.crt", "tls.key": "node.key"}
    cache.create_secret("predis-tls", {key: (certs / name).read_text() for key, name in files.items()})
    cache.wait()
    with cache.client() as client:
        write_keys(client)

    sync(values | {"commonLabels": {"team": "shop"}, "groups": {"blue": {"nodes": 3, "memoryLimit": "3Gi"}}})
    assert [name for name, _, _ in cache.nodes()] == [name for name, _, _ in active(3)]
    cache.wait()
    with cache.client() as client:
        assert has_keys(client)

    # With a generated certificate, the first sync finds no cluster to shrink.
    cache = release("generated").create_namespace()
    sync({"image": IMAGE})


def test_ipv6(release):
    """Every name resolves to an IPv6 address only."""
    cache = release("cache").create_namespace()
    containers = cache.kubelet.containers
    make, name = containers.make, containers.name

    def ipv6(address):
        return f"fd77::{address.rpartition('.')[2]}"

    def make_with_ipv6(pod):
        root, address = make(pod)
        run("ip", "-n", (root / "network").read_text(), "address", "add", f"{ipv6(address)}/64", "dev", "eth0", "nodad")
        return root, address

    run("ip", "address", "add", "fd77::254/64", "dev", "bridge", "nodad")
    containers.make = make_with_ipv6
    containers.name = lambda pairs: name([(ipv6(address), host) for address, host in pairs])
    cache.helm({"image": IMAGE})
    cache.wait()
    assert cache.nodes() == active(3)
    login = {"username": "app", "password": cache.secret("predis-app")["token"]}
    with redis.Redis(cache.host, 6380, ssl=True, ssl_ca_data=cache.secret("predis-tls")["ca.crt"].decode(), **login) as client:
        assert all(client.set(key, key) for key in KEYS[:50])
    headers = {"Authorization": f"Bearer {cache.secret('predis-console')['token'].decode()}", "Host": "localhost"}
    request = urllib.request.Request("http://predis-console.cache.svc:8889/api/nodes", headers=headers)
    until("the console shows the nodes", lambda: len(json.load(urllib.request.urlopen(request, timeout=10))["nodes"]) == 3)


def test_standalone(release):
    cache = release("cache").create_namespace()
    password = 'a "difficult" $password\\'
    cache.create_secret("redis", {"redis-password": password})
    values = {"image": IMAGE, "mode": "standalone", "auth": {"appSecret": "redis", "appSecretKey": "redis-password"}}
    values["standalone"] = {"tls": False, "sentinel": {"enabled": True}, "config": "maxmemory-policy allkeys-lru"}

    def connect(host=cache.host, port=6379):
        client = acceptance.Resp(port, timeout_s=30, host=host)
        assert client.call("PING").startswith("NOAUTH")
        assert client.call("AUTH", password) == "OK"
        return client

    def scale(count):
        print(cache.helm(values | {"groups": {"blue": {"nodes": count}}}))
        cache.wait()
        cache.ctl("cluster", "wait", "--timeout=2m")
        assert cache.nodes() == active(count)

    def primary():
        with connect(port=26379) as sentinel:
            return sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[0].decode()

    scale(1)
    with connect() as client:
        assert client.call("MSET", *(word for key in KEYS for word in (key, key))) == "OK"
        assert client.call("CONFIG", "GET", "maxmemory-policy")[1] == b"allkeys-lru"
        assert client.call("CONFIG", "GET", "maxmemory")[1] == str(1 << 30).encode()
    scale(3)
    first = primary()
    with Writer(connect) as writer:
        values["standalone"]["config"] += "\ntimeout 500"
        scale(3)
    assert writer.longest_gap_s < 30
    cache.kubectl("delete", f"pvc/data-{first.split('.')[0]}", f"pod/{first.split('.')[0]}")
    cache.wait()
    for host in (until("Sentinel names a primary", primary), first):
        with until(f"{host} serves", partial(connect, host)) as client:
            assert has_keys(client)
            assert client.call("CONFIG", "GET", "timeout")[1] == b"500"
    assert not cache.kubelet.crashes

    (replaced,) = (node["id"] for node in cache.ctl("cluster", "status")["nodes"] if node["status"] == "down")
    until("the replaced node is forgotten", lambda: cache.ctl("cluster", "forget", replaced))
    values["scaleIn"] = {"force": True}
    scale(1)
    # The removed nodes still have their volumes.
    scale(3)
    with connect() as client:
        assert has_keys(client)

    secure = release("secure").create_namespace()
    secure.helm({"image": IMAGE, "mode": "standalone", "groups": {"blue": {"nodes": 1}}, "console": {"enabled": False}})
    secure.wait()
    with secure.client(user="default", port=6379) as client:
        write_keys(client)


def test_regions(release):
    regions = {name: release(name).create_namespace() for name in ("eu", "us", "ap")}
    eu, us, ap = regions.values()
    balancers = LoadBalancers(eu.kubelet, delay_s=0.04)
    layout = {name: {"domain": f"{name}.cache.example", "witness": name == "ap"} for name in regions}

    def install(name, nodes):
        values = {"image": IMAGE, "region": {"name": name, "bootstrap": "eu", "all": layout}}
        values |= {"advertise": {"podServices": {"enabled": True}}, "console": {"enabled": False}, "trainer": {"enabled": False}}
        values |= {"groups": {"blue": {"nodes": nodes, "settings": {"partitions": 16}}}, "appendonly": "yes"}
        if name != "eu":
            values |= {"tls": {"caSecret": "predis-ca"}, "auth": {"adminSecret": "predis-admin"}}
        regions[name].helm(values)

    def home():
        return us.ctl("config", "get", "home-region")["value"]

    install("eu", 2)
    for region, nodes in [(us, 2), (ap, 1)]:
        for secret in ("predis-ca", "predis-admin"):
            region.create_secret(secret, eu.secret(secret))
        install(region.namespace, nodes)
    for region in regions.values():
        region.wait()
    assert home() == "eu"
    assert us.ctl("config", "get", "appendonly")["value"] == "yes"
    assert ("ap-predis-blue-1", "up", "draining") in eu.nodes()
    with eu.client() as client:
        write_keys(client)
    eu.ctl("cluster", "wait", "--timeout=5m")
    assert balancers.link.delivered_bytes > sum(map(len, KEYS))

    # The home is lost with its volumes.
    eu.kubectl("delete", "statefulset", "predis-blue", "--cascade=orphan")
    for pod in eu.get("pods", "--selector=app.kubernetes.io/name=predis"):
        eu.kubectl("delete", "pod", pod["metadata"]["name"], "--force")
        process = eu.kubelet.processes[pod["metadata"]["uid"]]
        # The kubelet may not have seen the deletion yet, and a lost machine restarts nothing.
        process.start = lambda: None
        process.kill()
    eu.kubectl("delete", "pvc", "--all")
    until("us takes over", lambda: us.ctl("cluster", "recover", "us", "--lost=predis-blue-1,predis-blue-2", "--yes"))
    assert home() == "us"
    connect = partial(us.client, user="us-app")
    with connect() as client:
        until("us serves the keys", lambda: has_keys(client))

    # Neither a new node nor the first region's return undoes the failover.
    install("eu", 2)
    eu.wait()
    us.ctl("cluster", "wait", "--timeout=5m")
    us.kubectl("delete", "pvc/data-predis-blue-1", "pod/predis-blue-1")
    us.wait()
    until("five nodes are up", lambda: [status for _, status, _ in us.nodes()].count("up") == 5)
    us.ctl("cluster", "wait", "--timeout=5m")
    assert home() == "us"
    for client in (connect(), eu.client()):
        with client:
            assert has_keys(client)
