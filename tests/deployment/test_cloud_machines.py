"""Cloud machines apply a renewed secret, run one console, leave safely, and can be replaced."""

import hashlib
import json
import os
import re
import subprocess

import pytest
import redis

from harness import assert_stays, wait_until
from ops.mocks import Mock

from .machines import Cloud

AWS = [
    "--deployment-type=aws",
    "--region=us-east-1",
    "--image=example/predis:1",
    "--parameter=VpcId=vpc-1",
    "--parameter=SubnetIds=subnet-1",
    "--parameter=ClientCidr=10.0.0.0/16",
]


@pytest.fixture
def stack(lab):
    return Cloud(lab, *AWS, "--cache-memory=24mb")


def start_instances(stack, count):
    machines = stack.boot(dict.fromkeys(range(count), stack.user_data()))
    machines[0].ctl("cluster", "wait")
    return machines


def test_the_largest_user_data_fits_into_ec2s_limit(lab):
    stack = Cloud(lab, *AWS, "--gpu", "--parameter=InstanceType=g6e.xlarge", "--appendonly=yes", "--placement=colocated")
    assert len(stack.user_data().encode()) < 15 << 10


def test_running_instances_apply_a_rotation_unless_its_certificate_is_invalid(stack):
    machines = start_instances(stack, 3)
    user_data = stack.user_data()
    node_pids = [machine.read("predis.pid") for machine in machines]
    old_token = stack.token("app")
    stack.deploy("--rotate", "--overlap=1h")
    assert stack.user_data() == user_data

    secret = json.loads((stack.folder / "secret.json").read_text())
    old_key = machines[0].read("certs/server.key")
    secret["certs"]["server.key"] = old_key
    (stack.directory / "secret").write_text(json.dumps(secret))
    wait_until(lambda: "certificate is invalid" in machines[0].read("../n0-predis-maintain.log"), "the secret is rejected")
    assert machines[0].read("certs/server.crt").strip() != secret["certs"]["server.crt"]

    stack.store_secret()
    digest = hashlib.sha256(stack.token("admin").encode()).hexdigest()
    for machine in machines:
        machine.wait_for_certificate()
        wait_until(lambda machine=machine: f"/tokens --type String --overwrite --value {digest}" in machine.read("calls"), "done")
        assert machine.read("trainer/token").strip() == stack.token("trainer")
        assert machine.client(stack.token("app")).set("key", 1)
        assert machine.client(old_token).get("key") == b"1"
    assert [machine.read("predis.pid") for machine in machines] == node_pids


def test_a_rotation_on_aws_ends_when_an_instance_has_reported_it(lab, stack):
    # Replies to `predis deploy` as AWS would. The instance's report is what the test writes to the file `reported`.
    tool = lab.directory / "bin/aws"
    tool.parent.mkdir()
    tool.write_text(f'#!/bin/sh\nif [ "$2" = get-parameter ]; then touch ../polled; cat {lab.directory}/reported; fi\n')
    tool.chmod(0o755)
    (lab.directory / "reported").write_text("the digest of the old token")
    old_token = stack.token("app")
    command = [lab.binary, "deploy", "--customer-id", "acme", "--out", lab.directory, "--rotate"]
    deploy = lab.spawn("deploy", *command, env={"PATH": f"{tool.parent}:{os.environ['PATH']}"})
    wait_until((lab.directory / "polled").exists, "the command waits for an instance")
    assert (stack.folder / "tokens/app.token").read_text().strip() == old_token
    (lab.directory / "reported").write_text(hashlib.sha256(stack.token("admin").encode()).hexdigest())
    assert deploy.wait(60) == 0
    assert (stack.folder / "tokens/app.token").read_text().strip() == stack.token("app") != old_token


def test_an_instance_stops_once_another_member_confirms_a_leave_that_timed_out(stack):
    function = re.search(r"^leave_on_termination\(\) \{.*?^\}", stack.user_data(), re.MULTILINE | re.DOTALL)[0]
    stubs = """
        metadata() { echo Terminated; }; aws() { echo 3; }; sleep() { :; }; docker() { echo "docker $*"; }
        ctl() {
            if [ "$2" = leave ]; then echo leave; false
            elif [ "$via" = other:7379 ]; then echo '{"nodes": [{"name": "other"}]}'
            elif [ -z "$via" ]; then echo '{"nodes": [{"name": "me"}, {"name": "lost", "grpc_addr": "lost:7379"},
                                                      {"name": "other", "grpc_addr": "other:7379"}]}'
            fi
        }
    """
    script = f"{stubs}\n{function}\nPREDIS_NAME=me leave_on_termination"
    output = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True, timeout=60).stdout
    assert [line for line in output.splitlines() if line != "3"] == ["leave", "docker stop predis"]


def test_one_console_exports_and_another_takes_over(lab, stack):
    machines = start_instances(stack, 3)
    wait_until(lambda: sum(machine.runs("predis-console") for machine in machines) == 1, "one console runs")

    def has_reached_cloudwatch():
        bodies = [request.body.decode() for request in list(stack.aws.cloudwatch.requests)]
        return any("predis.nodes_up" in body and "Value=acme-predis" in body for body in bodies)

    wait_until(has_reached_cloudwatch, "CloudWatch has metrics by default")
    assert stack.aws.keys_used("instance") and not stack.aws.faults

    new_relic = Mock(lab)
    (stack.folder / "console/newrelic.key").write_text("key\n")
    export = f'export = [{{ to = "newrelic", key_file = "newrelic.key", account = 1, url = "{new_relic.url}" }}]'
    (stack.folder / "console/ops.toml").write_text(export)
    stack.deploy()
    stack.store_secret()

    def has_exported(nodes_down):
        bodies = [json.loads(request.body) for request in list(new_relic.requests) if request.path == "/metric/v1"]
        gauges = [(gauge["name"], gauge["value"]) for body in bodies for gauge in body[0]["metrics"]]
        return ("predis.nodes_down", nodes_down) in gauges

    wait_until(lambda: has_exported(0), "New Relic has metrics")
    (first,) = (machine for machine in machines if machine.runs("predis-console"))
    first.power_off()
    wait_until(lambda: has_exported(1), "another console reports the node that is down")
    assert sum(machine.runs("predis-console") for machine in machines if machine is not first) == 1


def test_an_instance_serves_until_its_keys_fit_elsewhere(stack):
    machines = start_instances(stack, 3)
    leaving = machines[2]
    assert "PREDIS_FORGET_STOPPED_AFTER=300" in leaving.read("predis.env")
    machines[0].ctl("tenants", "update", "default", "--policy", "noeviction")
    client = machines[0].client(stack.token("app"))
    with pytest.raises(redis.OutOfMemoryError):
        for number in range(10_000):
            client.set(f"key:{number}", "x" * 20_000)
    # DBSIZE would include the key with which the deployment verifies itself, and which soon expires.
    count = len(client.keys("key:*"))

    (leaving.home / "terminating").touch()
    wait_until(lambda: leaving.read("calls").count("predis.leave_failures") >= 2, "the leave is retried and alarmed")
    assert leaving.read("calls").count("record-lifecycle-action-heartbeat") >= 2
    assert "complete-lifecycle-action" not in leaving.read("calls")
    assert len(leaving.client(stack.token("app")).keys("key:*")) == count

    for number in range(100, count):
        wait_until(lambda number=number: client.delete(f"key:{number}") is not None, "the key is deleted")
    wait_until(lambda: "complete-lifecycle-action" in leaving.read("calls"), "the instance may be terminated")
    assert not leaving.runs("predis")
    assert sorted(node["name"] for node in machines[0].ctl("cluster", "status")["nodes"]) == ["n0", "n1"]
    assert all(client.exists(f"key:{number}") for number in range(100))


def test_a_replaced_machine_keeps_the_home_region_and_the_operators_tokens(lab):
    cloud = Cloud(lab, "--deployment-type=terraform", "--trainer=no")
    scripts = cloud.terraform_scripts("hhhcw")
    machines = cloud.boot(dict(enumerate(scripts)))
    founder, other, *_ = machines
    admin_file = cloud.folder / "tokens/admin.token"

    def home_region():
        return other.ctl("config", "get", "home-region", token_file=admin_file)["value"]

    def replace(machine):
        machine.power_off()
        (replacement,) = cloud.boot({0: scripts[0]})
        return replacement

    assert home_region() == "h"
    cloud.deploy("--rotate", "--overlap=1s")
    cloud.store_secret()
    secret = (cloud.folder / "secret.json").read_text()
    wait_until(lambda: all(machine.read("secret.json") == secret for machine in machines), "all have applied the secret")
    wait_until(lambda: other.ctl("config", "set", "home-region", "c"), "the home region has moved")
    other.ctl("users", "rotate", "app", "--overlap", "1s", "--token-out", lab.directory / "app.token")
    founder = replace(founder)
    assert_stays(lambda: home_region() == "c", "the home region stays", 2)

    other.ctl("users", "rotate", "admin", "--overlap", "1s", "--token-out", lab.directory / "admin.token")
    admin_file = lab.directory / "admin.token"
    founder = replace(founder)
    assert home_region() == "c"
    assert founder.client((lab.directory / "app.token").read_text().strip()).set("key", 1)
    with pytest.raises(redis.AuthenticationError):
        founder.client(cloud.token("app")).ping()
