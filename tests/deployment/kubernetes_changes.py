"""Changes to a deployment on Kubernetes. test_kubernetes.py runs each of these tests in namespaces of its own.

The API server, the controllers and the scheduler are real, so their events are too. Only the kubelet is a mock.
"""

import json
import os
import re

import pytest

import hostile_net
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
from harness import wait_until

TAINT = {"key": "dedicated", "value": "cache", "effect": "NoSchedule"}
TOLERATION = TAINT | {"operator": "Equal"}
STACK_LABELS = {"release": "kube-prometheus-stack"}
# Every port is free in the new network.
BASE_PORT = 27000


@pytest.fixture
def kubelet(lab, monkeypatch):
    assert "PREDIS_TEST_ISOLATED" in os.environ, "this replaces /run and /etc/hosts: run test_kubernetes.py instead"
    monkeypatch.setenv("HOME", str(lab.directory))
    monkeypatch.setenv("KUBECONFIG", str(lab.directory / "kubeconfig"))
    hostile_net.prepare()
    hosts = lab.directory.parent / "hosts"
    hosts.write_text("127.0.0.1 localhost\n")
    run("mount", "--bind", hosts, "/etc/hosts")
    with cluster(lab.binary, BASE_PORT, lab.directory) as kubelet:
        yield kubelet
    assert not [log for log in lab.directory.glob("*.log") if "panicked" in log.read_text()]


@pytest.fixture
def deploy(kubelet, predis, tmp_path):
    """Runs `predis deploy`, and returns its output. With `error`, it must fail and mention each of those texts."""

    def deploy(*flags, values=None, error=(), binary=predis):
        if values is not None:
            (tmp_path / "mine.yaml").write_text(json.dumps(values))
            flags += (f"--values={tmp_path}/mine.yaml",)
        # A failure must be reported when its cause appears, not when the wait for the pods times out.
        done = attempt(binary, "deploy", "--customer-id=acme-corp", "--out", tmp_path, *flags, limit_s=120 if error else 600)
        print(f"$ predis deploy {' '.join(flags)}\n{done.stderr}{done.stdout}")
        assert bool(done.returncode) == bool(error)
        for text in error:
            assert text in done.stderr
        return done.stderr + done.stdout

    return deploy


def volumes():
    """Returns the class and the size of each node's volume claim."""
    specs = [claim["spec"] for claim in get("pvc", "--selector=app.kubernetes.io/name=predis")]
    return [f"{spec['storageClassName']} {spec['resources']['requests']['storage']}" for spec in specs]


def uids():
    """Returns the UIDs of the nodes' pods, which change when a pod is recreated."""
    return {pod["metadata"]["uid"] for pod in node_pods()}


def is_allowed(direction, pod, peer, port):
    """Evaluates the network policies for traffic between two pods of the namespace, since nothing here enforces them."""

    def selects(selector, candidate):
        return selector.get("matchLabels", {}).items() <= candidate["metadata"]["labels"].items()

    def admits(rule):
        peers = rule.get("from" if direction == "ingress" else "to")
        is_peer = not peers or any("podSelector" in one and selects(one["podSelector"], peer) for one in peers)
        return is_peer and any(one["port"] == port for one in rule.get("ports", [{"port": port}]))

    policies = [policy["spec"] for policy in get("networkpolicies") if selects(policy["spec"]["podSelector"], pod)]
    return not policies or any(admits(rule) for policy in policies for rule in policy.get(direction, []))


def check_network_policies():
    pods = {pod["metadata"]["labels"]["app.kubernetes.io/name"]: pod for pod in get("pods")}
    for name, port in [("predis-console", 7379), ("predis-console", 6379), ("predis-console", 6380), ("predis-trainer", 7379)]:
        assert is_allowed("egress", pods[name], pods["predis"], port)
        assert is_allowed("ingress", pods["predis"], pods[name], port)
    stranger = {"metadata": {"labels": {}}}
    assert not is_allowed("ingress", pods["predis-console"], stranger, 8889)
    assert is_allowed("egress", pods["predis-console"], stranger, 443), "the console's exporters need this"
    assert not is_allowed("egress", pods["predis-trainer"], stranger, 443)


def check_rules_see_only_this_deployment():
    (rule,) = get("prometheusrules")
    assert STACK_LABELS.items() <= rule["metadata"]["labels"].items()
    expressions = " ".join(alert["expr"] for group in rule["spec"]["groups"] for alert in group["rules"])
    selectors = re.findall(r"\b(?:up|predis_\w+)\b(?:\{[^}]*\})?", expressions)
    assert selectors
    for selector in selectors:
        service = re.search(r'job="predis-(console|trainer)"', selector)
        assert f'namespace="{NAME}", service="predis-{service[1] if service else "nodes"}"' in selector


def install_prometheus():
    """Adds a Prometheus that selects only objects with STACK_LABELS."""
    install_operator_definitions()
    run("kubectl", "create", "namespace", "observability")
    selector = {"matchLabels": STACK_LABELS}
    spec = {"serviceMonitorSelector": selector, "ruleSelector": selector}
    spec |= {"serviceMonitorNamespaceSelector": {}, "ruleNamespaceSelector": {}}
    metadata = {"name": "main", "namespace": "observability"}
    apply({"apiVersion": "monitoring.coreos.com/v1", "kind": "Prometheus", "metadata": metadata, "spec": spec})


def test_custom_values(kubelet, deploy, predis, tmp_path):
    """Deploys to a cluster without a default storage class, on tainted machines, and fixes one error at a time."""
    kubelet.api("/nodes/lab", "PATCH", {"spec": {"taints": [TAINT]}})
    add_storage_class("gp2")
    add_storage_class("gp3")
    deploy("--deployment-type=kubernetes", "--cache-memory=128mb", error=["is Pending: FailedBinding", "set storageClass"])
    mine = {"storageClass": "gp2", "imagePullSecrets": [{"name": "registry"}]}
    deploy(values=mine, error=["is Pending: FailedScheduling", "taint", "tolerations"])
    deploy(values={"storageclass": "gp2"}, error=["storageclass"])
    deploy(values={"groups": {"blue": {"image": "other"}}}, error=["cannot be overridden"])
    assert json.loads((tmp_path / "acme-corp/custom-values.yaml").read_text()) == mine
    mine.update(tolerations=[TOLERATION], console={"config": 'tags = { env = "lab" }\n'})
    deploy(f"--image={MISSING_IMAGE}", values=mine, error=["cannot pull its image", "not found", "imagePullSecrets"])

    install_prometheus()
    output = deploy("--image=predis:1")
    assert "set serviceMonitor.labels" in output
    assert "set monitoringNamespace to observability" in output
    assert fill(tmp_path, SERVICE)
    for pod in get("pods"):
        assert pod["spec"]["imagePullSecrets"] == mine["imagePullSecrets"]
        assert TOLERATION in pod["spec"]["tolerations"]
    check_network_policies()

    before = uids()
    mine.update(serviceMonitor={"labels": STACK_LABELS}, monitoringNamespace="observability", volumeSize="4Gi")
    assert "selects the ServiceMonitor and the alert rules" in deploy(values=mine)
    check_rules_see_only_this_deployment()
    assert volumes() == ["gp2 4Gi"] * 3
    deploy(values=mine | {"storageClass": "gp4"}, error=["gp4 does not exist"])
    assert uids() == before

    assert "data-predis-console-0 keeps its storage class" in deploy(values=mine | {"storageClass": "gp3"})
    assert volumes() == ["gp3 4Gi"] * 3
    assert [node["status"] for node in ctl(predis, tmp_path, SERVICE, "cluster", "status")["nodes"]] == ["up"] * 3
    assert is_filled(tmp_path, SERVICE)


def test_old_folder(kubelet, deploy, predis_0_1, tmp_path):
    """Upgrades first only the folder, and then the image."""
    # The kubelet makes hard links to it.
    kubelet.programs["predis:old"] = old = tmp_path / "old-predis"
    run("install", predis_0_1, old)
    add_storage_class("standard", is_default=True, can_expand=False)
    deploy("--deployment-type=kubernetes", "--cache-memory=128mb", "--image=predis:old", binary=old)
    assert fill(tmp_path, SERVICE)
    assert volumes() == ["standard 1Gi"] * 3

    output = deploy()
    assert output.count("has 1Gi instead of 2Gi") == 3
    assert "too old" in output
    assert not get("deployments"), "the old image has no trainer"
    assert is_filled(tmp_path, SERVICE)

    add_storage_class("standard", is_default=True)
    output = deploy("--image=predis:new", "--step=50%", "--every=1s", "--health=0.5")
    assert "ok  trainer:" in output
    assert "ok  console:" in output
    assert volumes() == ["standard 2Gi"] * 3
    assert is_filled(tmp_path, SERVICE)
    wait_until(lambda: len(console(tmp_path, "nodes")["nodes"]) == 3, "the console shows the nodes")
    assert not kubelet.crashes
