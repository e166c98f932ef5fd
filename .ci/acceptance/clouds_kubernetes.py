"""The chart on a real API server with its controllers. A stand-in for the kubelet runs the pods as processes."""

import base64
import contextlib
import functools
import json
import os
import re
import secrets
import shlex
import shutil
import socket
import ssl
import threading
import time
import urllib.error
import urllib.request
from unittest import mock

import lab
from clouds_lab import DEPLOY, ENTER, NAME, USER, Containers, attempt, ctl, deploy, fill, is_filled, run, serving, stub

TOOLS = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl", "helm", "openssl")
SERVICE = f"predis.{NAME}.svc"
PROVISIONER = "lab.example/disk"
MISSING_IMAGE = "registry.example/missing:1"
GREEN = {"nodes": 3, "image": "predis:2", "cpus": 0.5, "memoryLimit": "1Gi"}
HOSTILE = ['a"b\'c', "$(PREDIS_NAME) $$ `id`", "x\n---\nkind: Pod", "{{ .Release.Name }}", "a: b # c", "\\", "true", "007"]
BAD = [
    {"adminSha256": "0"}, {"unknown": 1}, {"monitoring": "x"}, {"drainSeconds": -1}, {"tlsSecret": "a b"},
    {"founder": "red"}, {"groups": {"a\nb": GREEN}}, {"rollout": {"to": "red"}}, {"rollout": {"health": 1}},
    {"rollout": {"step": "1%\n- x"}}, {"groups": {"green": {"nodes": 3}}},
    {"groups": {"console": GREEN}}, {"tolerations": [{"efect": "NoSchedule"}]}, {"imagePullSecrets": ["registry"]},
    {"serviceMonitor": {"label": {}}}, {"console": {"hosts": ["a\n- b"]}}, {"volumeSize": "1"}, {"storageClass": "a b"},
    *({"groups": {"blue": blue}} for blue in [
        {"nodes": -1}, {"nodes": 0}, {"image": "$(id)"}, {"cpus": 0}, {"memoryLimit": "1Gi\n"}, {"settings": {"a: b": 1}},
    ]),
]


def apply(*objects):
    """Creates or updates these objects."""
    run("kubectl", "apply", "--filename=-", feed=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def install_operator_definitions():
    """Adds the kinds of Prometheus Operator to the API server, without their schemas."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    kinds = {"servicemonitors": "ServiceMonitor", "prometheusrules": "PrometheusRule", "prometheuses": "Prometheus"}
    apply(*({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.monitoring.coreos.com"},
        "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"plural": plural, "kind": kind},
                 "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]},
    } for plural, kind in kinds.items()))
    lab.until("the operator's kinds are known", 30, lambda: get(",".join(kinds)) == [], 0.5)


def add_storage_class(name, is_default=False, can_expand=True):
    """Creates or updates a class whose volumes the mock kubelet provisions."""
    annotations = {"storageclass.kubernetes.io/is-default-class": json.dumps(is_default)}
    apply({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name, "annotations": annotations},
           "provisioner": PROVISIONER, "allowVolumeExpansion": can_expand})


@contextlib.contextmanager
def control_plane(base, folder):
    """etcd, the API server and the controllers, with KUBECONFIG written; a function that calls the API."""
    token, key, certificate = secrets.token_hex(), folder / "api.key", folder / "api.crt"
    store, peer, server = f"http://127.0.0.1:{base}", f"http://127.0.0.1:{base + 1}", f"https://127.0.0.1:{base + 2}"
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=api", "-keyout", key, "-out", certificate,
        "-addext", "subjectAltName=IP:127.0.0.1,IP:10.77.0.254", "-addext", "basicConstraints=CA:FALSE")
    (folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    run("kubectl", "config", "set-cluster", "lab", "--server", server, "--certificate-authority", certificate)
    run("kubectl", "config", "set-credentials", "lab", "--token", token)
    run("kubectl", "config", "set-context", "lab", "--cluster", "lab", "--user", "lab")
    run("kubectl", "config", "use-context", "lab")
    tls = ssl.create_default_context(cafile=certificate)

    def api(path, method="GET", body=None, namespace=NAME):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        path = path if path.startswith("/") else f"/namespaces/{namespace}/{path}"
        request = urllib.request.Request(f"{server}/api/v1{path}", body and json.dumps(body).encode(),
                                         {"Authorization": f"Bearer {token}", "Content-Type": kind}, method=method)
        with urllib.request.urlopen(request, timeout=30, context=tls) as answer:
            return json.load(answer)

    api.port, api.certificate = base + 2, certificate
    with (
        serving(folder, "etcd", "--data-dir", folder / "etcd", "--listen-client-urls", store,
                "--advertise-client-urls", store, "--listen-peer-urls", peer),
        serving(folder, "kube-apiserver", "--etcd-servers", store, "--bind-address=0.0.0.0", "--secure-port", base + 2,
                "--advertise-address=10.77.0.254", "--service-cluster-ip-range=10.78.0.0/24", "--authorization-mode=RBAC",
                "--tls-cert-file", certificate, "--tls-private-key-file", key, "--token-auth-file", folder / "tokens.csv",
                "--service-account-issuer", server, "--service-account-key-file", key,
                "--service-account-signing-key-file", key),
    ):
        lab.until("the API server is ready", 120, lambda: run("kubectl", "get", "--raw", "/readyz"), 1)
        common = ["--kubeconfig", os.environ["KUBECONFIG"], "--leader-elect=false", "--secure-port=0"]
        with (
            serving(folder, "kube-controller-manager", *common, "--controllers",
                    "statefulset,deployment,replicaset,job,garbagecollector,namespace,serviceaccount,pvc-protection,"
                    "persistentvolume-binder,disruption,cronjob"),
            serving(folder, "kube-scheduler", *common),
        ):
            yield api


def secret_data(api, name):
    """A Secret's values, as bytes."""
    return {key: base64.b64decode(value) for key, value in api(f"secrets/{name}").get("data", {}).items()}


def environment(api, pod):
    """A pod's variables, as the kubelet works them out."""
    container, meta, env = pod["spec"]["containers"][0], pod["metadata"], {}
    fields = {"metadata.name": meta["name"], **{f"metadata.labels['{name}']": text for name, text in meta["labels"].items()}}
    for source in container.get("envFrom", []):
        if "secretRef" in source:
            env.update({key: value.decode() for key, value in secret_data(api, source["secretRef"]["name"]).items()})
        else:
            env.update(api(f"configmaps/{source['configMapRef']['name']}")["data"])
    for one in container.get("env", []):
        if reference := one.get("valueFrom", {}).get("secretKeyRef"):
            env[one["name"]] = secret_data(api, reference["name"])[reference["key"]].decode()
        elif "valueFrom" in one:
            env[one["name"]] = fields.get(one["valueFrom"]["fieldRef"]["fieldPath"], "")
        else:
            env[one["name"]] = re.sub(r"\$\$|\$\((\w+)\)", lambda hit: env.get(hit[1], hit[0]) if hit[1] else "$",
                                      one.get("value", ""))
    return env


class Kubelet(threading.Thread):
    """Starts, probes and stops the pods, each with a new address, and names them as DNS would.

    It also provisions the volumes of its storage classes. `programs` maps an image to another binary than the default one.
    """

    def __init__(self, api, containers):
        super().__init__(daemon=True)
        self.api, self.containers, self.done = api, containers, threading.Event()
        self.processes, self.claims, self.crashes, self.programs = {}, {}, [], {}

    def __enter__(self):
        capacity = {"cpu": "64", "memory": "256Gi", "pods": "110"}
        self.api("/nodes", "POST", {"metadata": {"name": "lab"}, "status": {"capacity": capacity, "allocatable": capacity}})
        self.api("/nodes/lab", "PATCH", {"spec": {"taints": []}})
        self.start()
        return self

    def __exit__(self, *_):
        self.done.set()
        self.join()
        for process in self.processes.values():
            process.kill()

    def run(self):
        while not self.done.wait(0.5):
            listed = self.api("/pods")["items"]
            for claim in self.api("/persistentvolumeclaims")["items"]:
                # The volume may exist already.
                with contextlib.suppress(urllib.error.HTTPError):
                    self.provision(claim)
            for pod in (pod for pod in listed if "nodeName" in pod["spec"]):
                # What it needs may be gone, or not there yet.
                with contextlib.suppress(urllib.error.HTTPError):
                    self.tend(pod)
            self.containers.name(list(self.names(listed)))

    def provision(self, claim):
        """Creates a volume for a claim, which the real controller then binds."""
        meta, spec = claim["metadata"], claim["spec"]
        provisioner = meta.get("annotations", {}).get("volume.kubernetes.io/storage-provisioner")
        if provisioner == PROVISIONER and claim["status"]["phase"] == "Pending":
            self.api("/persistentvolumes", "POST", {"metadata": {"name": f"pvc-{meta['uid']}"}, "spec": {
                "storageClassName": spec["storageClassName"], "capacity": spec["resources"]["requests"],
                "accessModes": spec["accessModes"], "csi": {"driver": "lab.example", "volumeHandle": meta["uid"]},
                "claimRef": {key: meta[key] for key in ("name", "namespace", "uid")},
            }})

    def fail_to_pull(self, pod):
        """Reports what a kubelet does for an image that the registry does not have."""
        meta, container = pod["metadata"], pod["spec"]["containers"][0]
        waiting = {"reason": "ImagePullBackOff", "message": f'Back-off pulling image "{MISSING_IMAGE}"'}
        status = {"name": container["name"], "image": MISSING_IMAGE, "imageID": "", "state": {"waiting": waiting}}
        self.api(f"pods/{meta['name']}/status", "PATCH", {"status": {"containerStatuses": [status]}})
        self.api("events", "POST", {
            "metadata": {"generateName": meta["name"]}, "type": "Warning", "reason": "Failed",
            "involvedObject": {"kind": "Pod", **{key: meta[key] for key in ("name", "namespace", "uid")}},
            "message": f'Failed to pull image "{MISSING_IMAGE}": not found',
        })

    def names(self, listed):
        """(address, name) of all that services select."""
        for service in self.api("/services")["items"]:
            name, namespace, spec = service["metadata"]["name"], service["metadata"]["namespace"], service["spec"]
            for pod in (pod for pod in listed if pod["metadata"]["namespace"] == namespace):
                process = self.processes.get(pod["metadata"]["uid"])
                is_selected = process and spec["selector"].items() <= pod["metadata"]["labels"].items()
                if is_selected and (process.is_ready or spec.get("publishNotReadyAddresses")):
                    # Only a headless Service gives its pods names of their own.
                    has_own_name = spec["clusterIP"] == "None" and pod["spec"].get("subdomain") == name
                    host = f"{pod['spec']['hostname']}." if has_own_name else ""
                    yield process.address, f"{host}{name}.{namespace}.svc"

    def api_of(self, pod):
        """The API, within a pod's namespace."""
        return functools.partial(self.api, namespace=pod["metadata"]["namespace"])

    def project(self, pod, volume, path):
        """Writes the files of a volume of Secrets that have changed, each in one step."""
        api, whole, files = self.api_of(pod), volume.get("secret") or volume["projected"], {}
        for source in whole.get("sources", [volume]):
            if "serviceAccountToken" in source:
                token = api(f"serviceaccounts/{pod['spec']['serviceAccountName']}/token", "POST", {"spec": {}})["status"]["token"]
                files = {"token": token.encode(), "namespace": pod["metadata"]["namespace"].encode(),
                         "ca.crt": self.api.certificate.read_bytes()}
            elif secret := source.get("secret"):
                with contextlib.suppress(*[urllib.error.HTTPError] * secret.get("optional", False)):
                    data = secret_data(api, secret.get("secretName") or secret["name"])
                    items = secret.get("items") or [{"key": key, "path": key} for key in data]
                    files.update({item["path"]: data[item["key"]] for item in items})
        for name, content in files.items():
            if not (path / name).exists() or (path / name).read_bytes() != content:
                (path / name).parent.mkdir(parents=True, exist_ok=True)
                (path / ".new").write_bytes(content)
                (path / ".new").chmod(whole["defaultMode"] | 0o440)
                os.chown(path / ".new", 0, pod["spec"]["securityContext"]["fsGroup"])
                (path / ".new").replace(path / name)

    def mount(self, pod, volume, path):
        """Fills a folder as the volume would be: root's, and lent to fsGroup."""
        api, group = self.api_of(pod), pod["spec"]["securityContext"]["fsGroup"]
        if claim := volume.get("persistentVolumeClaim"):
            uid = api(f"persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
            if self.claims.get(path) != uid:
                shutil.rmtree(path, ignore_errors=True)
                (path / "lost+found").mkdir(parents=True)
            self.claims[path] = uid
            run("chmod", "-R", "g+rwX", path)
        elif "configMap" in volume:
            path.mkdir(exist_ok=True)
            for name, text in api(f"configmaps/{volume['configMap']['name']}")["data"].items():
                (path / name).write_text(text)
        elif "emptyDir" in volume:
            path.mkdir(exist_ok=True)
            path.chmod(0o777)
        else:
            path.mkdir(parents=True, exist_ok=True)
            self.project(pod, volume, path)
        run("chgrp", "-R", group, path)

    def launch(self, pod):
        """Starts a pod's container."""
        name, spec, container = pod["metadata"]["name"], pod["spec"], pod["spec"]["containers"][0]
        name = name if pod["metadata"]["namespace"] == NAME else f"{pod['metadata']['namespace']}.{name}"
        env = environment(self.api_of(pod), pod)
        env.update(KUBERNETES_SERVICE_HOST="10.77.0.254", KUBERNETES_SERVICE_PORT=self.api.port)
        root, address = self.containers.make(name)
        (root / "env").write_text("".join(f"{key}={value}\n" for key, value in env.items()))
        secret_volumes = []
        for mount in container["volumeMounts"]:
            volume = next(one for one in spec["volumes"] if one["name"] == mount["name"])
            self.mount(pod, volume, root / mount["mountPath"][1:])
            if "secret" in volume or "projected" in volume:
                secret_volumes.append((volume, root / mount["mountPath"][1:]))
        (root / "usr/bin/predis").unlink()
        os.link(self.programs.get(container["image"], self.containers.folder / "image/system/usr/bin/predis"),
                root / "usr/bin/predis")
        words = [ENTER[1], root, *container.get("command", ["predis"]), *container.get("args", ["server"])]
        process = lab.Process(ENTER[0], words, self.containers.folder / f"{name}.log")
        process.address, process.is_ready, process.is_ending = address, False, False
        process.secret_volumes, process.refreshed_at = secret_volumes, time.monotonic()
        process.start()
        return process

    def tend(self, pod):
        """One step of a pod's life."""
        meta, path = pod["metadata"], f"/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"
        process = self.processes.get(meta["uid"])
        if not process and "deletionTimestamp" in meta:
            self.api(path, "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": meta["uid"]}})
        elif pod["spec"]["containers"][0]["image"] == MISSING_IMAGE:
            if "containerStatuses" not in pod["status"]:
                self.fail_to_pull(pod)
        elif not process:
            self.processes[meta["uid"]] = self.launch(pod)
        elif "deletionTimestamp" in meta:
            if not process.alive():
                self.api(path, "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": meta["uid"]}})
            elif not process.is_ending:
                process.is_ready, process.is_ending = False, True
                threading.Thread(target=self.end, args=(process, meta["deletionGracePeriodSeconds"]), daemon=True).start()
        elif pod["spec"]["restartPolicy"] == "Never":
            phase = {None: "Running", 0: "Succeeded"}.get(process.child.poll(), "Failed")
            self.api(f"{path}/status", "PATCH", {"status": {"phase": phase}})
        elif not process.alive():
            self.crashes.append(f"{meta['name']}: {process.tail(1)}")
            process.start()
        elif not process.is_ready and passes_probes(pod["spec"]["containers"][0], process.address):
            ready = {"type": "Ready", "status": "True", "lastTransitionTime": run("date", "-u", "+%FT%TZ").strip()}
            self.api(f"{path}/status", "PATCH", {"status": {"phase": "Running", "conditions": [ready]}})
            process.is_ready = True
        elif time.monotonic() > process.refreshed_at + 5:
            process.refreshed_at = time.monotonic()
            for volume, folder in process.secret_volumes:
                self.project(pod, volume, folder)

    def end(self, process, grace_s):
        """SIGTERM, and SIGKILL after the grace period."""
        code, took_s = process.terminate(grace_s)
        if code != 0 or took_s > 60:
            self.crashes.append(f"{process.log.stem} ended with {code} after {took_s:.0f} s")


def passes_probes(container, address):
    """Whether all that it has pass. The kubelet checks no certificate."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    ports = {one["name"]: one["containerPort"] for one in container.get("ports", [])}
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    try:
        for probe in (probe for name, probe in container.items() if name.endswith("Probe")):
            if get := probe.get("httpGet"):
                url = f"{get['scheme']}://{address}:{ports[get['port']]}{get['path']}"
                urllib.request.urlopen(url, timeout=1, context=tls).close()
            else:
                socket.create_connection((address, ports[probe["tcpSocket"]["port"]]), timeout=1).close()
    except OSError:
        return False
    return True


def get(*words):
    """Objects of the namespace."""
    return json.loads(run("kubectl", "--namespace", NAME, "--output=json", "get", *words))["items"]


def node_pods():
    """The pods of the nodes, without the console and the trainer."""
    return get("pods", "--selector=app.kubernetes.io/name=predis")


def console(folder, route):
    """Calls the console's API through its Service, with the token that ONBOARDING.md names."""
    token = (folder / "acme-corp/tokens/monitor.token").read_text().strip()
    address = socket.gethostbyname(f"predis-console.{NAME}.svc")
    request = urllib.request.Request(f"http://{address}:8889/api/{route}", headers={"Authorization": f"Bearer {token}"})
    with urllib.request.urlopen(request, timeout=10) as answer:
        return json.load(answer)


@contextlib.contextmanager
def cluster(predis, base, folder):
    """The control plane and the mock kubelet, which is yielded. `kubectl exec` and `logs` reach its processes."""
    stub(folder, "kubectl", f"""case $5 in
        exec) exec {shlex.join(ENTER)} "{folder}/roots/$7" "${{@:9}}";;
        logs) exec tail -n 3 "{folder}/$6.log";;
        *) exec "{shutil.which('kubectl')}" "$@";;
        esac""")
    with (
        control_plane(base, folder) as api, Kubelet(api, Containers(predis, folder)) as kubelet,
        mock.patch.dict(os.environ, PATH=f"{folder}/bin:{os.environ['PATH']}"),
    ):
        yield kubelet


def chart(_, base, folder, checks):
    """Installs, upgrades and uninstalls; no pod runs."""

    def helm(values, *more, how=run, release="predis", namespace=NAME):
        return how("helm", "upgrade", "--install", release, DEPLOY / "chart", "--namespace", namespace, "--values=-", *more,
                   feed=json.dumps({"adminSha256": "0" * 64, **values}))

    with control_plane(base, folder) as api:
        run("kubectl", "create", "namespace", NAME)
        run("kubectl", "label", "namespace", NAME, "pod-security.kubernetes.io/enforce=restricted")
        helm({})
        lab.until("three nodes, the console and the trainer are admitted", 60, lambda: len(get("pods")) == 5, 0.5)
        said = attempt("kubectl", "--namespace", NAME, "run", "plain", "--image=predis").stderr
        checks.that("violates PodSecurity" in said, f"the namespace refuses an ordinary pod: {said}")
        lab.until("the budget counts the pods", 30, lambda: get("pdb")[0]["status"]["expectedPods"] == 3, 0.5)
        for values in BAD:
            said = helm(values, "--dry-run=client", how=attempt).stderr
            checks.that("schema" in said or "execution error" in said, f"{values} is refused: {said}")
        said = helm({}, "--dry-run=client", how=attempt, release="a" * 50).stderr
        checks.that("52" in said, f"a name too long for the labels of pods is refused: {said}")
        done = helm({}, "--create-namespace", how=attempt, release="yes", namespace="123")
        checks.that(done.returncode == 0, f"names that YAML takes for a boolean or a number stay text: {done.stderr}")

        run("kubectl", "--namespace", NAME, "create", "secret", "generic", "predis-tls")
        notes = helm({"groups": {"blue": {"memoryLimit": "100Gi"}}})
        checks.that("console is not running" in notes and not get("deployments"), f"missing Secrets are named: {notes}")
        (blue,) = (one["spec"] for one in get("statefulsets"))
        size = blue["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"]
        checks.that(size == "16Gi", f"Helm alone keeps the volume size, which is immutable: {size}")
        grace_s = blue["template"]["spec"]["terminationGracePeriodSeconds"]
        checks.that(grace_s == 120 + 120 + 2048, f"the grace period follows the memory: {grace_s}")

        install_operator_definitions()
        settings = dict(zip("abcdefgh", HOSTILE))
        green = {**GREEN, "gpu": True, "settings": {**settings, "max_clients": 10_000_000}}
        helm({"groups": {"green": green}, "tlsVersion": "".join(HOSTILE)})
        pod = lab.until("a green pod is admitted", 30, lambda: api("pods/predis-green-3"), 0.5)
        env = environment(api, pod)
        for name, text in {**settings, "max_clients": "10000000", "device": "cuda:0", "group": "green"}.items():
            checks.that(env[f"PREDIS_{name.upper()}"] == text, f"{text!r} reaches the node as it is: {env}")
        checks.that(pod["metadata"]["annotations"]["predis/tls-version"] == "".join(HOSTILE), "tlsVersion stays text")
        checks.that(pod["spec"]["containers"][0]["resources"]["limits"]["nvidia.com/gpu"] == "1", "it asks for a GPU")
        checks.that(pod["spec"]["securityContext"]["runAsUser"] == USER, "it runs as the image's user")
        monitor = get("servicemonitors")[0]["spec"]
        watched = get("services", "--selector", ",".join(map("=".join, monitor["selector"]["matchLabels"].items())))
        ports = [port["name"] for service in watched for port in service["spec"]["ports"]]
        checks.that(ports.count(monitor["endpoints"][0]["port"]) == 1, f"the monitor finds one port: {ports}")
        helm({"monitoring": "datadog"})
        notes = get("statefulsets")[0]["spec"]["template"]["metadata"]["annotations"]
        checks.that("openmetrics" in json.loads(notes["ad.datadoghq.com/predis.checks"]), "Datadog's annotation is JSON")
        checks.that(not get("servicemonitors,prometheusrules"), "the monitor is gone with Datadog")
        run("helm", "uninstall", "predis", "--namespace", NAME)
        lab.until("all is gone", 60, lambda: not get("pods,statefulsets,services,pdb,networkpolicies"), 0.5)


def pods(predis, base, folder, checks):
    """`predis deploy` from the first run to --remove, and a rollout by Helm alone."""

    def whole(after, count=3):
        nodes = [(node["name"], node["status"], node["mode"]) for node in ask("cluster", "status")["nodes"]]
        checks.that([node[1:] for node in nodes] == [("up", "active")] * count, f"after {after} all are active: {nodes}")
        checks.that(is_filled(folder, SERVICE), f"after {after} the keys are there")
        lab.until(f"after {after} the console shows the nodes", 60, lambda: len(console(folder, "nodes")["nodes"]) == count, 1)

    def ask(*words):
        return ctl(predis, folder, SERVICE, *words)

    def uids():
        return {pod["metadata"]["uid"] for pod in get("pods")}

    with cluster(predis, base, folder) as kubelet:
        add_storage_class("standard", is_default=True)
        passed = deploy(predis, folder, "--deployment-type=kubernetes", "--cache-memory=128mb")["checks"]
        checks.that({"console", "trainer"} <= {line.split(":")[0] for line in passed}, f"both are verified: {passed}")
        checks.that(fill(folder, SERVICE), "keys are set through the service")
        checks.that(is_filled(folder, f"predis-blue-2.predis-nodes.{NAME}.svc"), "and read at a pod's name")
        first = uids()
        checks.that(not deploy(predis, folder)["changed"] and uids() == first, "a second run changes nothing")
        deploy(predis, folder, "--rotate", "--overlap=1s")
        checks.that(not uids() & first, "a rotation starts every pod anew")
        whole("a rotation")
        deploy(predis, folder, "--image=predis:2", "--step=50%", "--every=1s", "--health=0.5")
        images = [pod["spec"]["containers"][0]["image"] for pod in get("pods")]
        checks.that(images == ["predis:2"] * 5 and len(get("pvc")) == 4, f"blue is left, with the new image: {images}")
        whole("an upgrade")

        run("kubectl", "--namespace", NAME, "create", "secret", "generic", "predis-admin",
            f"--from-file=token={folder}/acme-corp/tokens/admin.token")
        values = {"groups": {"green": GREEN}, "rollout": {"to": "green", "step": "50%", "every": "1s", "health": 0.5}}
        run("helm", "upgrade", "predis", DEPLOY / "chart", "--namespace", NAME, "--reuse-values", "--wait", "--values=-",
            feed=json.dumps(values))
        checks.that(ask("rollouts", "status")["serving_group"] == "green", "the chart's job rolls out")
        whole("Helm's rollout", 6)

        run("kubectl", "--namespace", NAME, "delete", "pvc/data-predis-blue-1", "pod/predis-blue-1")
        lab.until("the founder is back without its disk, in the same cluster", 60,
                  lambda: is_filled(folder, f"predis-blue-1.predis-nodes.{NAME}.svc"), 1)
        deploy(predis, folder, "--remove", "--yes")
        checks.that(NAME not in run("kubectl", "get", "namespaces"), "the namespace is gone")
        checks.that(not kubelet.crashes, f"every node ends well, and only when told: {kubelet.crashes[:6]}")
