"""The chart on a real API server with its controllers. A stand-in for the kubelet runs the pods as processes."""

import base64
import contextlib
import json
import os
import re
import secrets
import shlex
import shutil
import ssl
import threading
import urllib.error
import urllib.request
from unittest import mock

import lab
from clouds_lab import DEPLOY, ENTER, NAME, USER, Containers, attempt, ctl, deploy, fill, is_filled, run, serving, stub

TOOLS = ("etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm", "openssl")
SERVICE = f"predis.{NAME}.svc"
GREEN = {"nodes": 3, "image": "predis:2", "cpus": 0.5, "memoryLimit": "1Gi"}
HOSTILE = ['a"b\'c', "$(PREDIS_NAME) $$ `id`", "x\n---\nkind: Pod", "{{ .Release.Name }}", "a: b # c", "\\", "true", "007"]
BAD = [
    {"adminSha256": ""}, {"unknown": 1}, {"monitoring": "x"}, {"drainSeconds": -1}, {"tlsSecret": "a b"},
    {"founder": "red"}, {"groups": {"a\nb": GREEN}}, {"rollout": {"to": "red"}}, {"rollout": {"health": 1}},
    {"rollout": {"step": "1%\n- x"}}, {"groups": {"green": {"nodes": 3}}},
    *({"groups": {"blue": blue}} for blue in [
        {"nodes": -1}, {"nodes": 0}, {"image": "$(id)"}, {"cpus": 0}, {"memoryLimit": "1Gi\n"}, {"settings": {"a: b": 1}},
    ]),
]
MONITORS = {
    "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
    "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
    "spec": {
        "group": "monitoring.coreos.com", "scope": "Namespaced",
        "names": {"plural": "servicemonitors", "kind": "ServiceMonitor"},
        "versions": [{"name": "v1", "served": True, "storage": True,
                      "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}],
    },
}


@contextlib.contextmanager
def control_plane(base, folder):
    """etcd, the API server and the controllers, with KUBECONFIG written; a function that calls the API."""
    token, key, certificate = secrets.token_hex(), folder / "api.key", folder / "api.crt"
    store, peer, server = f"http://127.0.0.1:{base}", f"http://127.0.0.1:{base + 1}", f"https://127.0.0.1:{base + 2}"
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=api", "-keyout", key, "-out", certificate,
        "-addext", "subjectAltName=IP:127.0.0.1")
    (folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    run("kubectl", "config", "set-cluster", "lab", "--server", server, "--certificate-authority", certificate)
    run("kubectl", "config", "set-credentials", "lab", "--token", token)
    run("kubectl", "config", "set-context", "lab", "--cluster", "lab", "--user", "lab")
    run("kubectl", "config", "use-context", "lab")
    tls = ssl.create_default_context(cafile=certificate)

    def api(path, method="GET", body=None):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = urllib.request.Request(f"{server}/api/v1/namespaces/{NAME}/{path}", body and json.dumps(body).encode(),
                                         {"Authorization": f"Bearer {token}", "Content-Type": kind}, method=method)
        with urllib.request.urlopen(request, timeout=30, context=tls) as answer:
            return json.load(answer)

    with (
        serving(folder, "etcd", "--data-dir", folder / "etcd", "--listen-client-urls", store,
                "--advertise-client-urls", store, "--listen-peer-urls", peer),
        serving(folder, "kube-apiserver", "--etcd-servers", store, "--bind-address=127.0.0.1", "--secure-port", base + 2,
                "--advertise-address=10.77.0.254", "--service-cluster-ip-range=10.78.0.0/24", "--authorization-mode=RBAC",
                "--tls-cert-file", certificate, "--tls-private-key-file", key, "--token-auth-file", folder / "tokens.csv",
                "--service-account-issuer", server, "--service-account-key-file", key,
                "--service-account-signing-key-file", key),
    ):
        lab.until("the API server is ready", 120, lambda: run("kubectl", "get", "--raw", "/readyz"), 1)
        with serving(folder, "kube-controller-manager", "--kubeconfig", os.environ["KUBECONFIG"], "--leader-elect=false",
                     "--secure-port=0", "--controllers",
                     "statefulset,job,garbagecollector,namespace,serviceaccount,pvc-protection,disruption"):
            yield api


def environment(api, pod):
    """A pod's variables, as the kubelet works them out."""
    container, meta, env = pod["spec"]["containers"][0], pod["metadata"], {}
    fields = {"metadata.name": meta["name"], **{f"metadata.labels['{name}']": text for name, text in meta["labels"].items()}}
    for source in container.get("envFrom", []):
        env.update(api(f"configmaps/{source['configMapRef']['name']}")["data"])
    for one in container.get("env", []):
        if "valueFrom" in one:
            env[one["name"]] = fields.get(one["valueFrom"]["fieldRef"]["fieldPath"], "")
        else:
            env[one["name"]] = re.sub(r"\$\$|\$\((\w+)\)", lambda hit: env.get(hit[1], hit[0]) if hit[1] else "$",
                                      one.get("value", ""))
    return env


class Kubelet(threading.Thread):
    """Binds, starts, probes and stops the namespace's pods, each with a new address, and names them as DNS would."""

    def __init__(self, api, containers):
        super().__init__(daemon=True)
        self.api, self.containers, self.done = api, containers, threading.Event()
        self.processes, self.claims, self.crashes = {}, {}, []

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.done.set()
        self.join()
        for process in self.processes.values():
            process.kill()

    def run(self):
        while not self.done.wait(0.5):
            listed = self.api("pods")["items"]
            for pod in listed:
                # What it needs may be gone, or not there yet.
                with contextlib.suppress(urllib.error.HTTPError):
                    self.tend(pod)
            self.containers.name(list(self.names(listed)))

    def names(self, listed):
        """(address, name) of all that services select."""
        for service in self.api("services")["items"]:
            name, spec = service["metadata"]["name"], service["spec"]
            for pod in listed:
                process = self.processes.get(pod["metadata"]["uid"])
                is_selected = process and spec["selector"].items() <= pod["metadata"]["labels"].items()
                if is_selected and (process.is_ready or spec.get("publishNotReadyAddresses")):
                    host = f"{pod['spec']['hostname']}." if pod["spec"].get("subdomain") == name else ""
                    yield process.address, f"{host}{name}.{NAME}.svc"

    def mount(self, volume, path, group):
        """Fills a folder as the volume would be: root's, and lent to fsGroup."""
        if claim := volume.get("persistentVolumeClaim"):
            uid = self.api(f"persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
            if self.claims.get(path) != uid:
                shutil.rmtree(path, ignore_errors=True)
                (path / "lost+found").mkdir(parents=True)
            self.claims[path] = uid
            run("chmod", "-R", "g+rwX", path)
        else:
            path.mkdir(exist_ok=True)
            whole = volume.get("secret") or volume["projected"]
            for source in (one["secret"] for one in whole.get("sources", [volume])):
                data = self.api(f"secrets/{source.get('secretName') or source['name']}")["data"]
                for item in source.get("items") or [{"key": key, "path": key} for key in data]:
                    (path / item["path"]).write_bytes(base64.b64decode(data[item["key"]]))
                    (path / item["path"]).chmod(whole["defaultMode"] | 0o440)
        run("chgrp", "-R", group, path)

    def launch(self, pod):
        """Starts a pod's container."""
        name, spec, container = pod["metadata"]["name"], pod["spec"], pod["spec"]["containers"][0]
        env = environment(self.api, pod)
        root, address = self.containers.make(name)
        (root / "env").write_text("".join(f"{key}={value}\n" for key, value in env.items()))
        for mount in container["volumeMounts"]:
            volume = next(one for one in spec["volumes"] if one["name"] == mount["name"])
            self.mount(volume, root / mount["mountPath"][1:], spec["securityContext"]["fsGroup"])
        self.api(f"pods/{name}/binding", "POST", {"metadata": {"name": name}, "target": {"name": "lab"}})
        words = [ENTER[1], root, "predis", *container.get("args", ["server"])]
        process = lab.Process(ENTER[0], words, self.containers.folder / f"{name}.log")
        process.address, process.is_ready, process.is_ending = address, False, False
        process.start()
        return process

    def tend(self, pod):
        """One step of a pod's life."""
        meta, path = pod["metadata"], f"pods/{pod['metadata']['name']}"
        process = self.processes.get(meta["uid"])
        if not process:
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

    def end(self, process, grace_s):
        """SIGTERM, and SIGKILL after the grace period."""
        code, took_s = process.terminate(grace_s)
        if code != 0 or took_s > 60:
            self.crashes.append(f"{process.log.stem} ended with {code} after {took_s:.0f} s")


def passes_probes(container, address):
    """Whether all three pass. The kubelet checks no certificate."""
    tls, ports = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), {one["name"]: one["containerPort"] for one in container["ports"]}
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    try:
        for get in (container[f"{kind}Probe"]["httpGet"] for kind in ("startup", "liveness", "readiness")):
            url = f"{get['scheme']}://{address}:{ports[get['port']]}{get['path']}"
            urllib.request.urlopen(url, timeout=1, context=tls).close()
    except OSError:
        return False
    return True


def get(*words):
    """Objects of the namespace."""
    return json.loads(run("kubectl", "--namespace", NAME, "--output=json", "get", *words))["items"]


def chart(_, base, folder, checks):
    """Installs, upgrades and uninstalls; no pod runs."""

    def helm(values, *more, how=run, release="predis", namespace=NAME):
        return how("helm", "upgrade", "--install", release, DEPLOY / "chart", "--namespace", namespace, "--values=-", *more,
                   feed=json.dumps({"adminSha256": "0" * 64, **values}))

    with control_plane(base, folder) as api:
        run("kubectl", "create", "namespace", NAME)
        run("kubectl", "label", "namespace", NAME, "pod-security.kubernetes.io/enforce=restricted")
        helm({})
        lab.until("three pods are admitted", 60, lambda: len(get("pods")) == 3, 0.5)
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

        run("kubectl", "apply", "--filename=-", feed=json.dumps(MONITORS))
        lab.until("ServiceMonitors are known", 30, lambda: get("servicemonitors") == [], 0.5)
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
        checks.that(not get("servicemonitors"), "the monitor is gone with Datadog")
        run("helm", "uninstall", "predis", "--namespace", NAME)
        lab.until("all is gone", 60, lambda: not get("pods,statefulsets,services,pdb,networkpolicies"), 0.5)


def pods(predis, base, folder, checks):
    """`predis deploy` from the first run to --remove, and a rollout by Helm alone."""
    stub(folder, "kubectl", f"""case $5 in
        exec) exec {shlex.join(ENTER)} "{folder}/roots/$7" "${{@:9}}";;
        logs) exec tail -n 3 "{folder}/$6.log";;
        *) exec "{shutil.which('kubectl')}" "$@";;
        esac""")

    def whole(after, count=3):
        nodes = [(node["name"], node["status"], node["mode"]) for node in ask("cluster", "status")["nodes"]]
        checks.that([node[1:] for node in nodes] == [("up", "active")] * count, f"after {after} all are active: {nodes}")
        checks.that(is_filled(folder, SERVICE), f"after {after} the keys are there")

    def ask(*words):
        return ctl(predis, folder, SERVICE, *words)

    def uids():
        return {pod["metadata"]["uid"] for pod in get("pods")}

    with (
        control_plane(base, folder) as api, Kubelet(api, Containers(predis, folder)) as kubelet,
        mock.patch.dict(os.environ, PATH=f"{folder}/bin:{os.environ['PATH']}"),
    ):
        deploy(predis, folder, "--deployment-type=kubernetes", "--cache-memory=128mb")
        checks.that(fill(folder, SERVICE), "keys are set through the service")
        checks.that(is_filled(folder, f"predis-blue-2.predis-nodes.{NAME}.svc"), "and read at a pod's name")
        first = uids()
        checks.that(not deploy(predis, folder)["changed"] and uids() == first, "a second run changes nothing")
        deploy(predis, folder, "--rotate")
        checks.that(not uids() & first, "a rotation starts every pod anew")
        whole("a rotation")
        deploy(predis, folder, "--image=predis:2", "--step=50%", "--every=1s", "--health=0.5")
        images = [pod["spec"]["containers"][0]["image"] for pod in get("pods")]
        checks.that(images == ["predis:2"] * 3 and len(get("pvc")) == 3, f"blue is left, with the new image: {images}")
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
