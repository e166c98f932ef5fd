"""Parts of `clouds.py` that change a deployment on Kubernetes: the user's values, stuck pods, volumes, and an old folder.

The API server, the controllers and the scheduler are real, so their events are too. Only the kubelet is a mock.
"""

import json
import os
import pathlib
import re
import subprocess
import time
from typing import Any

import lab
from clouds_kubernetes import (
    MISSING_IMAGE,
    SERVICE,
    add_storage_class,
    apply,
    cluster,
    console,
    get,
    install_operator_definitions,
    node_pods,
)
from clouds_lab import NAME, attempt, ctl, fill, is_filled, run

Manifest = dict[str, Any]

TOLERATION = {"key": "dedicated", "operator": "Equal", "value": "cache", "effect": "NoSchedule"}
STACK_LABELS = {"release": "kube-prometheus-stack"}


def deploy(predis: str, folder: pathlib.Path, *flags: str, values: Manifest | None = None) -> subprocess.CompletedProcess[str]:
    """Runs `predis deploy`, whether or not it succeeds, and appends its output to the file `transcript`."""
    if values is not None:
        (folder / "mine.yaml").write_text(json.dumps(values))
        flags += (f"--values={folder}/mine.yaml",)
    began = time.monotonic()
    done: subprocess.CompletedProcess[str] = attempt(predis, "deploy", "--customer-id=acme-corp", "--out", folder, *flags)
    with (folder / "transcript").open("a") as transcript:
        transcript.write(f"$ {' '.join(flags)}\n{done.stderr}{done.stdout}({time.monotonic() - began:.0f} s)\n")
    return done


def succeed(predis: str, folder: pathlib.Path, *flags: str, values: Manifest | None = None) -> str:
    """Runs a `predis deploy` that must succeed, and returns all of its output."""
    done = deploy(predis, folder, *flags, values=values)
    if done.returncode:
        raise lab.Failed(f"predis deploy {' '.join(flags)}: {done.stderr}")
    return done.stderr + done.stdout


def volumes() -> list[str]:
    """Returns the class and the size of each node's volume claim."""
    specs = [claim["spec"] for claim in get("pvc", "--selector=app.kubernetes.io/name=predis")]
    return [f"{spec['storageClassName']} {spec['resources']['requests']['storage']}" for spec in specs]


def uids() -> set[str]:
    """Returns the UIDs of the nodes' pods, which change when a pod is recreated."""
    return {pod["metadata"]["uid"] for pod in node_pods()}


def is_allowed(direction: str, pod: Manifest, peer: Manifest, port: int) -> bool:
    """Evaluates the network policies for traffic between two pods of the namespace, since nothing here enforces them."""

    def selects(selector: Manifest, candidate: Manifest) -> bool:
        return bool(selector.get("matchLabels", {}).items() <= candidate["metadata"]["labels"].items())

    def admits(rule: Manifest) -> bool:
        peers = rule.get("from" if direction == "ingress" else "to")
        is_peer = not peers or any("podSelector" in one and selects(one["podSelector"], peer) for one in peers)
        return is_peer and any(one["port"] == port for one in rule.get("ports", [{"port": port}]))

    policies = [policy["spec"] for policy in get("networkpolicies") if selects(policy["spec"]["podSelector"], pod)]
    return not policies or any(admits(rule) for policy in policies for rule in policy.get(direction, []))


def check_network_policies(checks: lab.Checks) -> None:
    """The console and the trainer reach the nodes, and no pod reaches the console."""
    pods = {pod["metadata"]["labels"]["app.kubernetes.io/name"]: pod for pod in get("pods")}
    node = pods["predis"]
    stranger: Manifest = {"metadata": {"labels": {}}}
    for name, port in [("predis-console", 7379), ("predis-console", 6379), ("predis-console", 6380), ("predis-trainer", 7379)]:
        is_open = is_allowed("egress", pods[name], node, port) and is_allowed("ingress", node, pods[name], port)
        checks.that(is_open, f"{name} may reach port {port} of the nodes")
    checks.that(not is_allowed("ingress", pods["predis-console"], stranger, 8889), "other pods may not reach the console")
    checks.that(is_allowed("egress", pods["predis-console"], stranger, 443), "a console with exporters may reach port 443")
    checks.that(not is_allowed("egress", pods["predis-trainer"], stranger, 443), "the trainer may not")


def check_rules(checks: lab.Checks) -> None:
    """Every selector of the alert rules is limited to this deployment."""
    (rule,) = get("prometheusrules")
    checks.that(STACK_LABELS.items() <= rule["metadata"]["labels"].items(), "the rules get the ServiceMonitor's labels")
    expressions = " ".join(alert["expr"] for group in rule["spec"]["groups"] for alert in group["rules"])
    selectors = re.findall(r"\b(?:up|predis_\w+)\b(?:\{[^}]*\})?", expressions)
    unscoped = [selector for selector in selectors if f'namespace="{NAME}", service="predis-nodes"' not in selector]
    checks.that(selectors and not unscoped, f"the rules see only this deployment: {unscoped}")


def values(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Deploys to a cluster without a default storage class, on tainted machines, and fixes one error at a time."""

    def fails(expected: list[str], *flags: str, values: Manifest | None = None) -> None:
        began = time.monotonic()
        done = deploy(predis, folder, *flags, values=values)
        took_s = time.monotonic() - began
        is_named = all(text in done.stderr for text in expected)
        checks.that(done.returncode and is_named and took_s < 60, f"{expected} after {took_s:.0f} s: {done.stderr}")

    with cluster(predis, base, folder) as kubelet:
        kubelet.api("/nodes/lab", "PATCH", {"spec": {"taints": [{k: v for k, v in TOLERATION.items() if k != "operator"}]}})
        add_storage_class("gp2")
        add_storage_class("gp3")
        fails(["is Pending: FailedBinding", "set storageClass"], "--deployment-type=kubernetes", "--cache-memory=128mb")
        mine: Manifest = {"storageClass": "gp2", "imagePullSecrets": [{"name": "registry"}]}
        fails(["is Pending: FailedScheduling", "taint", "tolerations"], values=mine)
        fails(["storageclass"], values={"storageclass": "gp2"})
        fails(["cannot be overridden"], values={"groups": {"blue": {"image": "other"}}})
        stored = json.loads((folder / "acme-corp/custom-values.yaml").read_text())
        checks.that(stored == mine, f"rejected values do not replace the stored ones: {stored}")
        mine.update(tolerations=[TOLERATION], console={"config": 'tags = { env = "lab" }\n'})
        fails(["cannot pull its image", "not found", "imagePullSecrets"], f"--image={MISSING_IMAGE}", values=mine)

        install_operator_definitions()
        run("kubectl", "create", "namespace", "observability")
        selector = {"matchLabels": STACK_LABELS}
        spec = {"serviceMonitorSelector": selector, "ruleSelector": selector}
        spec |= {"serviceMonitorNamespaceSelector": {}, "ruleNamespaceSelector": {}}
        metadata = {"name": "main", "namespace": "observability"}
        apply({"apiVersion": "monitoring.coreos.com/v1", "kind": "Prometheus", "metadata": metadata, "spec": spec})
        output = succeed(predis, folder, "--image=predis:1")
        is_warned = "set serviceMonitor.labels" in output and "set monitoringNamespace to observability" in output
        checks.that(is_warned, f"a Prometheus that ignores the deployment is reported: {output}")
        checks.that(fill(folder, SERVICE), "keys are set")
        for pod in get("pods"):
            is_kept = pod["spec"]["imagePullSecrets"] == mine["imagePullSecrets"] and TOLERATION in pod["spec"]["tolerations"]
            checks.that(is_kept, f"{pod['metadata']['name']} has the values of the earlier run")
        check_network_policies(checks)

        before = uids()
        mine.update(serviceMonitor={"labels": STACK_LABELS}, monitoringNamespace="observability", volumeSize="4Gi")
        output = succeed(predis, folder, values=mine)
        checks.that("selects the ServiceMonitor and the alert rules" in output, f"Prometheus is verified: {output}")
        check_rules(checks)
        checks.that(volumes() == ["gp2 4Gi"] * 3 and uids() == before, f"the volumes grow without a restart: {volumes()}")

        fails(["gp4 does not exist"], values={**mine, "storageClass": "gp4"})
        checks.that(uids() == before, "a misspelled class restarts no node")
        output = succeed(predis, folder, values={**mine, "storageClass": "gp3"})
        checks.that(volumes() == ["gp3 4Gi"] * 3, f"the volumes have the new class: {volumes()}")
        checks.that("data-predis-console-0 keeps its storage class" in output, f"the console keeps its history: {output}")
        members = [node["status"] for node in ctl(predis, folder, SERVICE, "cluster", "status")["nodes"]]
        checks.that(members == ["up"] * 3, f"the replaced members are forgotten: {members}")
        checks.that(is_filled(folder, SERVICE), "the keys have survived the replacement of every volume")


def old_folder(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks) -> None:
    """Upgrades a release that the previous version installed: first only its folder, then its image."""
    with cluster(predis, base, folder) as kubelet:
        old = folder / "old-predis"
        run("install", os.environ["OLD_PREDIS"], old)
        kubelet.programs["predis:old"] = old
        add_storage_class("standard", is_default=True, can_expand=False)
        succeed(str(old), folder, "--deployment-type=kubernetes", "--cache-memory=128mb", "--image=predis:old")
        checks.that(fill(folder, SERVICE) and volumes() == ["standard 1Gi"] * 3, "the previous release runs")

        output = succeed(predis, folder)
        checks.that(output.count("has 1Gi instead of 2Gi") == 3, f"volumes that cannot grow are reported: {output}")
        checks.that("too old" in output and not get("deployments"), f"so is an image without a trainer: {output}")
        checks.that(is_filled(folder, SERVICE), "the keys have survived the new chart")

        add_storage_class("standard", is_default=True)
        output = succeed(predis, folder, "--image=predis:new", "--step=50%", "--every=1s", "--health=0.5")
        checks.that("ok  trainer:" in output and "ok  console:" in output, f"both run with the new image: {output}")
        checks.that(volumes() == ["standard 2Gi"] * 3, f"the volumes have grown: {volumes()}")
        checks.that(is_filled(folder, SERVICE), "the keys have survived the new image")
        lab.until("the console shows the nodes", 60, lambda: len(console(folder, "nodes")["nodes"]) == 3, 1)
        checks.that(not kubelet.crashes, f"no pod has crashed: {kubelet.crashes[:6]}")
