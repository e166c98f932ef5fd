"""What `helm template` renders. It sees no cluster, as under Argo CD."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from harness.tools import require_program

CHART = Path(__file__).parents[2] / "deploy/chart"
OWN_CREDENTIALS = {"adminSha256": "a" * 64}
BACKUP = {"backup": {"to": "s3://bucket/cache"}}
REGIONS = {"eu": {"domain": "eu.example", "cidrs": ["10.1.0.0/16"]}, "us": {"domain": "us.example", "cidrs": ["fd00::/48"]}}
IMMUTABLE = {
    "StatefulSet": ["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"],
    "Deployment": ["selector"],
    "Service": ["clusterIP"],
    "Job": ["template"],
}


@pytest.fixture
def template(tmp_path):
    def template(values, chart=CHART, *flags):
        command = [require_program("helm"), "template", "shop", chart, "--namespace=ns", "--values=-"]
        command += ["--api-versions=monitoring.coreos.com/v1", *flags]
        environment = {"HOME": tmp_path, "KUBECONFIG": tmp_path / "none"}
        return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, env=environment, check=False)

    return template


@pytest.fixture
def render(template):
    """Returns the objects by kind and name."""

    def render(values, chart=CHART, *flags):
        done = template(values, chart, *flags)
        assert done.returncode == 0, done.stderr
        listed = [one for one in yaml.safe_load_all(done.stdout) if one]
        objects = {(one["kind"], one["metadata"]["name"]): one for one in listed}
        assert len(objects) == len(listed), "two objects have one name"
        return objects

    return render


@pytest.fixture
def parent(tmp_path):
    """An application's chart that depends on Predis twice."""
    chart = tmp_path / "shop"
    shutil.copytree(CHART, chart / "charts/predis")
    dependencies = [
        {"name": "predis", "version": "*", "condition": "predis.enabled"},
        {"name": "predis", "version": "*", "alias": "sessions"},
    ]
    (chart / "Chart.yaml").write_text(
        json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies})
    )
    return chart


def pods(objects):
    for (kind, name), one in objects.items():
        if kind in ("StatefulSet", "Deployment", "Job", "CronJob"):
            yield name, one["spec"].get("jobTemplate", one)["spec"]["template"]


def arguments(objects, prefix):
    (pod,) = (pod for name, pod in pods(objects) if name.startswith(prefix))
    return pod["spec"]["containers"][0]["args"]


def selects(selector, labels):
    has_values = all(labels.get(rule["key"]) in rule["values"] for rule in selector.get("matchExpressions", []))
    return has_values and selector["matchLabels"].items() <= labels.items()


def test_the_output_is_repeatable_and_has_no_secret(render):
    objects = render({"image": "example/predis:1"})
    assert objects == render({"image": "example/predis:1"})
    assert "Secret" not in {kind for kind, _ in objects}
    assert {pod["spec"]["containers"][0]["image"] for _, pod in pods(objects)} == {"example/predis:1"}


@pytest.mark.parametrize("credentials", [{}, OWN_CREDENTIALS])
def test_values_change_no_immutable_field(render, credentials):
    labels = {"team": "a", "app.kubernetes.io/name": "other", "app.kubernetes.io/component": "other"}
    changes = {"image": "predis:2", "appendonly": "yes", "commonLabels": labels, "podLabels": labels}
    changes |= {"commonAnnotations": {"a": "b"}, "tls": {"lifetime": "7d"}, "service": {"type": "LoadBalancer"}}
    changes["groups"] = {"blue": {"nodes": 5, "memoryLimit": "64Gi", "settings": {"device_memory": "40gb"}}}
    before, after = render(credentials), render(credentials | changes)
    assert ("StatefulSet", "shop-blue") in before.keys() & after.keys()
    for key in before.keys() & after.keys():
        for field in IMMUTABLE.get(key[0], []):
            assert before[key]["spec"].get(field) == after[key]["spec"].get(field), key
    assert "predis/warning" not in before["StatefulSet", "shop-blue"]["metadata"]["annotations"]
    assert "may need 625Gi" in after["StatefulSet", "shop-blue"]["metadata"]["annotations"]["predis/warning"]
    for (kind, _), one in after.items():
        assert one["metadata"]["labels"]["team"] == "a"
        if kind in ("StatefulSet", "Deployment"):
            assert selects(one["spec"]["selector"], one["spec"]["template"]["metadata"]["labels"])


def test_subcharts_leave_the_application_and_each_other_alone(render, parent):
    objects = render({"global": {"team": "a"}, "predis": {"enabled": True} | BACKUP}, parent)
    assert all(name.startswith(("shop-predis", "shop-sessions")) for _, name in objects)
    others = {"application": {"app.kubernetes.io/name": "shop", "app.kubernetes.io/instance": "shop"}}
    others |= {name: pod["metadata"]["labels"] for name, pod in pods(objects) if name.startswith("shop-sessions")}
    for (kind, name), one in objects.items():
        selector = one.get("spec", {}).get("podSelector") or one.get("spec", {}).get("selector")
        if selector and name.startswith("shop-predis"):
            selector = {"matchLabels": selector} if kind == "Service" else selector
            assert not [other for other, labels in others.items() if selects(selector, labels)], name
    assert all(name.startswith("shop-sessions") for _, name in render({"predis": {"enabled": False}}, parent))


def test_values_pin_what_an_earlier_subchart_created(render, parent):
    objects = render({"sessions": OWN_CREDENTIALS | {"fullnameOverride": "shop", "volumeSize": "5Gi"}}, parent)
    spec = objects["StatefulSet", "shop-blue"]["spec"]
    assert list(spec["selector"]["matchLabels"].values()) == ["predis", "shop", "blue"]
    assert spec["serviceName"] == "shop-nodes"
    assert spec["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"] == "5Gi"


def test_no_process_listens_only_on_ipv4_unless_told_to(template):
    assert "0.0.0.0" not in template(BACKUP).stdout
    assert "[::]" not in template(BACKUP | {"listenAddress": "0.0.0.0"}).stdout


def test_existing_secrets_are_only_read(render):
    objects = render({"auth": {"adminSecret": "admin"}, "tls": {"caSecret": "ca"}, "trainer": {"secret": "mine"}})
    for role, written in [("shop-secrets", {"shop-app", "shop-console", "shop-nodes", "shop-tls"}), ("shop-renew", {"shop-tls"})]:
        assert set(objects["Role", role]["rules"][1]["resourceNames"]) == written
    assert not {"Role", "Job", "CronJob"} & {kind for kind, _ in render(OWN_CREDENTIALS)}


def test_cert_manager_gets_the_names_of_a_generated_certificate(render):
    values = {"clusterDomain": "k8s.example", "tls": {"extraHosts": ["cache.example", "10.0.0.1"]}}
    hosts = {word.removeprefix("--host=") for word in arguments(render(values), "shop-renew") if word.startswith("--host=")}
    assert {"shop", "shop.ns", "shop.ns.svc", "shop-nodes.ns.svc.k8s.example", "*.shop-nodes.ns", "10.0.0.1"} <= hosts
    values["tls"]["issuerRef"] = {"name": "internal"}
    objects = render(values)
    spec = objects["Certificate", "shop"]["spec"]
    assert hosts | {"member.predis.internal"} <= {*spec["dnsNames"], *spec["ipAddresses"]}
    assert (spec["duration"], spec["ipAddresses"][-1]) == ("2160h", "10.0.0.1")
    assert ("CronJob", "shop-renew") not in objects


def test_scheduling_and_security_values_reach_every_pod(render):
    affinity = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": []}, "podAntiAffinity": {}}
    values = {"affinity": affinity, "podSecurityContext": {"runAsUser": None}, "containerSecurityContext": {"runAsGroup": 7}}
    for name, pod in pods(render(values | BACKUP | {"podAnnotations": {"a": "b"}})):
        assert set(pod["spec"]["affinity"]) == (set(affinity) if name == "shop-blue" else {"nodeAffinity"})
        assert "runAsUser" not in pod["spec"]["securityContext"]
        assert pod["spec"]["containers"][0]["securityContext"]["runAsGroup"] == 7
        assert pod["metadata"]["annotations"]["a"] == "b"


def test_openshift_assigns_the_ids_and_a_switch_removes_a_context(render):
    values = {"podSecurityContext": {"enabled": True, "fsGroup": 1000}, "containerSecurityContext": {"enabled": False}}
    for _, pod in pods(render(values, CHART, "--api-versions=security.openshift.io/v1")):
        assert set(pod["spec"]["securityContext"]) == {"runAsNonRoot", "fsGroup", "seccompProfile"}
        assert pod["spec"]["containers"][0]["securityContext"] == {}


@pytest.mark.parametrize(("limit", "is_too_low"), [("1.5Gi", False), ("2G", False), ("1G", True), ("512Mi", True)])
def test_resources_are_quantities_and_must_hold_the_keys(render, limit, is_too_low):
    flags = ["--set=groups.blue.cpus=0.5,groups.blue.cpuRequest=100m", f"--set=groups.blue.memoryLimit={limit},volumeSize=20G"]
    nodes = render({}, CHART, *flags)["StatefulSet", "shop-blue"]
    resources = nodes["spec"]["template"]["spec"]["containers"][0]["resources"]
    assert resources == {"requests": {"cpu": "100m", "memory": limit}, "limits": {"cpu": "0.5", "memory": limit}}
    assert ("outgrow memoryLimit" in nodes["metadata"]["annotations"].get("predis/warning", "")) == is_too_low


@pytest.mark.parametrize(
    ("alias", "name"), [("pageCache", "shop-page-cache"), ("page_cache", "shop-page-cache"), ("c2", "shop-c2")]
)
def test_any_alias_gives_valid_names(render, parent, alias, name):
    (parent / "Chart.yaml").write_text((parent / "Chart.yaml").read_text().replace("sessions", alias))
    assert ("Service", name) in render({}, parent)


@pytest.mark.parametrize(("lifetime", "days"), [("90d", 14), ("30d", 5)])
def test_a_certificate_that_is_renewed_in_time_raises_no_alert(render, lifetime, days):
    rules = render({"tls": {"lifetime": lifetime}})["PrometheusRule", "shop"]["spec"]["groups"][0]["rules"]
    (rule,) = (rule for rule in rules if rule.get("alert") == "PredisCertificateExpires")
    assert rule["expr"].count(f"< {days * 86400}") == 2


def test_every_sync_lets_the_surplus_nodes_of_its_own_region_leave(render):
    values = {"region": {"name": "us", "bootstrap": "eu", "all": REGIONS}, "groups": {"blue": {"nodes": 2}}}
    objects = render(values | {"tlsSecret": "tls", "auth": {"adminSecret": "admin"}})
    expected = {"--keep=us-shop-blue-1,us-shop-blue-2", "--group=blue", "--region=us", "--skip-if-unreachable"}
    assert expected <= set(arguments(objects, "shop-shrink"))
    assert not [word for word in arguments(objects, "shop-setup") if "home-region" in word]
    assert {"ipBlock": {"cidr": "10.1.0.0/16"}} in objects["NetworkPolicy", "shop"]["spec"]["egress"][-1]["to"]


def test_backups_are_scraped_under_their_own_job(render):
    objects = render(BACKUP)
    monitor, labels = objects["ServiceMonitor", "shop-backup"]["spec"], objects["Service", "shop-backup"]["metadata"]["labels"]
    assert selects(monitor["selector"], labels)
    assert labels[monitor["jobLabel"]] == "predis-backup"


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ({"backup": {"to": "/backups"}}, "/backup/to"),
        (BACKUP | OWN_CREDENTIALS, "backup.tokenSecret"),
        ({"tls": {"lifetime": "1y"}}, "/tls/lifetime"),
        ({"tls": {"lifetime": "12h"}}, "tls.renewSchedule"),
        ({"groups": {"blue": {"cpus": "two"}}}, "/groups/blue/cpus"),
        ({"service": {"extraNames": ["shop"]}}, "main Service"),
        ({"fullnameOverride": "a" * 50}, "52 characters"),
        ({"mode": "standalone"} | OWN_CREDENTIALS, "standalone mode"),
        ({"region": {"name": "ap", "bootstrap": "eu", "all": REGIONS}}, "entries of region.all"),
        ({"region": {"name": "us", "bootstrap": "eu", "all": REGIONS}}, "one CA"),
    ],
)
def test_bad_values_are_named(template, values, error):
    done = template(values)
    assert done.returncode
    assert error in done.stderr
