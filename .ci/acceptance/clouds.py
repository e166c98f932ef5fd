"""Deployments on Kubernetes and in clouds, without either.

usage: clouds.py PREDIS_BINARY [PART ...]

  checkov, hadolint  the templates and the Dockerfile are clean
  modules            tofu validates them, refuses bad clusters, and renders clean scripts; Google and Azure are mocks
  example, stack     the modules' example and `predis deploy` create and remove on moto
  regions, scaling   the machines' scripts start real nodes; docker, curl, aws, dnf and systemctl are stubs
  chart, pods        see clouds_kubernetes.py
  envoy, mesh        the examples of a gateway and of sidecars, before three nodes

A part whose tools are not on the PATH says so and is skipped. TOFU_PLUGINS names a filesystem mirror of the providers.
Needs root, ip and unshare: all runs in a network of its own with no way out, so that no tool can reach a real cloud.
Ports 27000 to 27300 in there, and the nodes' usual ones.
"""

import base64
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
from unittest import mock

import clouds_kubernetes
import hostile_net
import lab
from clouds_lab import (DEPLOY, NAME, REPOSITORY, Containers, Machine, attempt, boot, certify, ctl, deploy, fill, is_filled,
                        run, scale_out, serving, sidecar, stub, wait_for_trainer)

ISOLATED = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
IMAGE = "210987654321.dkr.ecr.eu-west-1.example/team/predis:1"
VAULT = "/subscriptions/00000000-0000-0000-0000-000000000000/resourceGroups/g/providers/Microsoft.KeyVault/vaults/v"


def aws_options(vpc="vpc-1", subnets=("subnet-1",)):
    """What a first `predis deploy` on AWS takes."""
    return ["--deployment-type=aws", "--region=us-east-1", f"--image={IMAGE}", f"--parameter=VpcId={vpc}",
            f"--parameter=SubnetIds={','.join(subnets)}", "--parameter=ClientCidr=10.0.0.0/16"]


def checkov(predis, _, folder, checks):
    deploy(predis, folder, "--no-start", *aws_options())
    values = {"adminSha256": "0" * 64, "groups": {"green": clouds_kubernetes.GREEN}, "rollout": {"to": "green"}}
    tree = copy_modules(folder / "tree").parent
    (tree / "chart.yaml").write_text(run("helm", "template", "predis", DEPLOY / "chart", "--namespace", NAME, "--values=-",
                                         feed=json.dumps(values)))
    shutil.copy(folder / "acme-corp/cloudformation.yaml", tree)
    shutil.copy(REPOSITORY / "Dockerfile", tree)
    kinds = ["cloudformation", "dockerfile", "kubernetes", "terraform"]
    reports = json.loads(attempt("checkov", "--skip-download", "--output=json", "-d", tree, "--framework", *kinds).stdout)
    checks.that(sorted(report["check_type"] for report in reports) == kinds, "checkov has read all kinds")
    for report in reports:
        kind, counts = report["check_type"], report["summary"]
        failed = [(one["check_id"], one["resource"], one["check_name"]) for one in report["results"]["failed_checks"]]
        checks.that(counts["passed"] and not counts["parsing_errors"] and not failed, f"{kind} is clean: {failed or counts}")
        print(f"    {kind}: {counts['passed']} passed, {counts['skipped']} skipped")


def hadolint(_predis, _base, _folder, checks):
    done = attempt("hadolint", REPOSITORY / "Dockerfile")
    checks.that(done.returncode == 0, f"the Dockerfile is clean: {done.stdout}{done.stderr}")


def copy_modules(folder):
    """A copy for tofu to write in."""
    shutil.copytree(DEPLOY / "cloud", folder / "cloud")
    return shutil.copytree(DEPLOY / "terraform", folder / "terraform")


def tofu(module, verb, *words, how=run, **variables):
    """Runs it in a module. Variables stay for later calls."""
    if variables:
        (module / "terraform.tfvars.json").write_text(json.dumps(variables))
    return how("tofu", f"-chdir={module}", verb, "-no-color", *words)


def init(module):
    """Takes providers from the mirror, whichever registry it has them under."""
    mirror = module / "mirror"
    mirror.mkdir()
    registry = re.search(r"provider\[([^/]+)/", tofu(module, "get") + tofu(module, "providers"))
    if registry:
        run("cp", "-rs", next(pathlib.Path(os.environ["TOFU_PLUGINS"]).resolve().iterdir()), mirror / registry[1])
    tofu(module, "init", f"-plugin-dir={mirror}")


def layout(places, addresses=None):
    """Variables of the module `cluster`: a node for each letter, in the region of that name."""
    addresses = addresses or [f"10.{number}.0.10" for number in range(len(places))]
    nodes = {f"n{number}": {"region": region, "zone": str(number % 3 + 1), "ip": address, "subnet": "subnet"}
             for number, (region, address) in enumerate(zip(places, addresses))}
    return {"name": NAME, "image": IMAGE, "memory": "64mb", "home": "h", "witness": "w" if "w" in places else "",
            "round_trip_ms": 20, "client_cidrs": ["10.0.0.0/15"], "nodes": nodes}


def outputs(module, variables):
    """Of the module `cluster`, which has no provider."""
    tofu(module, "apply", "-auto-approve", **variables)
    return {name: one["value"] for name, one in json.loads(tofu(module, "output", "-json")).items()}


def check_script(checks, whose, script):
    """What a machine is given at its start."""
    done = attempt("shellcheck", "-", feed=script)
    checks.that(done.returncode == 0, f"the script of {whose} is clean: {done.stdout}")
    checks.that(script.startswith("#!/bin/bash\n") and len(script) < 16384, f"{whose} would run it: {script[:30]!r}")


def mocked(module, provider, ids, **variables):
    """The values of a module's resources by type, as planned with a mock for its provider."""
    mocks = "".join(f'mock_resource "{kind}" {{\n defaults = {json.dumps(values)}\n}}\n' for kind, values in ids.items())
    (module / "mock.tftest.hcl").write_text(f'mock_provider "{provider}" {{\n{mocks}}}\nrun "plan" {{ command = plan }}\n')
    lines = map(json.loads, tofu(module, "test", "-json", "-verbose", **variables).splitlines())
    plan = next(line["test_plan"] for line in lines if "test_plan" in line)
    return {one["type"]: one["change"]["after"] for one in plan["resource_changes"]}


def modules(_predis, _base, folder, checks):
    root, good = copy_modules(folder), layout("hhhccw")
    tofu(root, "fmt", "-check", "-recursive")
    for module in sorted(root.iterdir()):
        init(module)
        said = json.loads(tofu(module, "validate", "-json", how=attempt).stdout)
        checks.that(said["valid"] and not said["diagnostics"], f"{module.name} is valid: {said}")
    bad = [layout("hh"), layout("hhhcc"), {"witness": "h"}, {"witness": "typo"}, {"round_trip_ms": 0}, {"name": "a" * 62},
           layout("hhh", ["10.0.0.1"] * 3), layout("hhh", ["a", "b", "c"])]
    for text in ['a"b', "$(id)", "a\n", "; echo"]:
        bad += [{name: text} for name in ("name", "image", "memory", "home")]
        bad.append({"nodes": {**good["nodes"], "n0": {**good["nodes"]["n0"], "zone": text}}})
    for change in bad:
        said = tofu(root / "cluster", "plan", how=attempt, **{**good, **change}).stderr
        checks.that("Invalid value for variable" in said, f"{change} is refused: {said}")
    checks.that(outputs(root / "cluster", {**layout("hhh"), "round_trip_ms": 0}), "one region needs no round trip")
    for memory, disk_gib, stop_s in [("64mb", 32, 122), ("100GB", 231, 2168), ("1073741824", 33, 141)]:
        node = outputs(root / "cluster", {**good, "memory": memory})["nodes"]["n0"]
        checks.that(node["disk_gib"] == disk_gib and f'STOP_SECONDS="{stop_s}"' in node["script"], f"sizes follow {memory}")
    cluster = outputs(root / "cluster", good)
    wanted = ["10.0.0.0/15", *(f"10.{number}.0.10/32" for number in range(2, 6))]
    checks.that(cluster["cidrs"] == wanted, f"all are let in, by ranges that do not overlap: {cluster['cidrs']}")

    ids = {"google_service_account": {"member": "serviceAccount:node@example.com"}}
    made = mocked(root / "gcp", "google", ids, cluster=cluster, region="h", secret="predis", network="net")
    check_script(checks, "gcp", made["google_compute_instance"]["metadata_startup_script"])
    under = VAULT.split("KeyVault")[0]
    ids = {f"azurerm_{kind}": {"id": f"{under}{path}/x"} for kind, path in [
        ("user_assigned_identity", "ManagedIdentity/userAssignedIdentities"),
        ("network_interface", "Network/networkInterfaces"), ("network_security_group", "Network/networkSecurityGroups"),
    ]}
    for node in cluster["nodes"].values():
        node["subnet"] = f"{under}Network/virtualNetworks/n/subnets/s"
    key = "ssh-ed25519 " + base64.b64encode(b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + bytes(32)).decode()
    made = mocked(root / "azure", "azurerm", ids, cluster=cluster, region="h", secret=f"{VAULT}/secrets/secrets-of-acme",
                  resource_group="g", ssh_public_key=key)
    script = base64.b64decode(made["azurerm_linux_virtual_machine"]["custom_data"]).decode()
    check_script(checks, "azure", script)
    checks.that("//v.vault.azure.net/secrets/secrets-of-acme?" in script, "azure's script names the secret")


def aws(line, region="us-east-1"):
    """The answer of moto."""
    return json.loads(run("aws", "--region", region, "--output=json", *line.split()) or "null")


@contextlib.contextmanager
def moto(base, folder):
    """At the port that AWS_ENDPOINT_URL names."""
    with serving(folder, "moto_server", "--host=127.0.0.1", "--port", base) as server:
        server.await_log("Running on", 60)
        yield server


def network(region, number, zones):
    """(a VPC, its subnets by zone)."""
    vpc = aws(f"ec2 create-vpc --cidr-block 10.{number}.0.0/16 --query Vpc.VpcId", region)
    line = f"ec2 create-subnet --vpc-id {vpc} --query Subnet.SubnetId --availability-zone {region}"
    return vpc, {region + zone: aws(f"{line}{zone} --cidr-block 10.{number}.{third}.0/24", region)
                 for third, zone in enumerate(zones, 1)}


def instances(region="us-east-1"):
    """Those that run."""
    return aws("ec2 describe-instances --filters Name=instance-state-name,Values=running --query Reservations[].Instances[]",
               region)


def example(_, base, folder, checks):
    module, places = copy_modules(folder) / "example", ["eu-west-1", "us-east-1", "eu-central-1"]
    print("    not tested: detailed monitoring, which moto lacks")
    (module.parent / "aws/override.tf").write_text('resource "aws_instance" "node" { monitoring = false }\n')
    init(module)
    with moto(base, folder):
        (folder / "secret.json").write_text('{"tokens": "hush"}')
        tofu(module, "apply", "-auto-approve", image=IMAGE, secret_file=str(folder / "secret.json"))
        checks.that("hush" not in (module / "terraform.tfstate").read_text(), "the secret is not in the state")
        for region in places:
            routes = aws("ec2 describe-route-tables --query RouteTables[].Routes[].VpcPeeringConnectionId", region)
            checks.that(len(routes) == 2, f"{region} reaches both others")
            policy = f"iam get-role-policy --role-name {NAME}-{region} --policy-name"
            policy = str(aws(f"{policy} {aws(f'iam list-role-policies --role-name {NAME}-{region}')['PolicyNames'][0]}"))
            checks.that(":ecr:eu-west-1:210987654321:repository/team/predis'" in policy, f"{region} may pull the image")
            secret = re.search(rf"arn:aws:secretsmanager:{region}:[^']+", policy)[0]
            checks.that("hush" in str(aws(f"secretsmanager get-secret-value --secret-id {secret}", region)), f"{region} has it")
        made = [instances(region) for region in places]
        checks.that(list(map(len, made)) == [3, 2, 1], "there are three nodes at home, two with a copy, and a witness")
        script = aws(f"ec2 describe-instance-attribute --attribute userData --instance-id {made[1][0]['InstanceId']}")
        check_script(checks, "aws", base64.b64decode(script["UserData"]["Value"]).decode())
        tofu(module, "destroy", "-auto-approve")
        checks.that(not any(map(instances, places)) and not aws("iam list-roles")["Roles"], "instances and roles are gone")


def stack(predis, base, folder, checks):
    founder = f"ssm put-parameter --name /predis/{NAME}/founder --type String --value i-0 --overwrite"
    noted = "ssm get-parameters-by-path --path /predis --recursive --query Parameters"
    print("    not tested: the TCP listeners, which moto refuses as it takes a stack's balancer for one of HTTP")
    print("    not tested: the output Endpoint and the default MachineImage, which moto's change sets lose")
    stub(folder, "aws", f"""if [ "$2" = deploy ]; then
            awk '/^ ? ?[A-Z]/ {{ out = /Listener:/ }} !out' cloudformation.yaml >../rest.yaml
        fi
        exec "{shutil.which('aws')}" "${{@/cloudformation.yaml/../rest.yaml}}" """)
    with moto(base, folder) as server, mock.patch.dict(os.environ, PATH=f"{folder}/bin:{os.environ['PATH']}"):
        vpc, subnets = network("us-east-1", 0, "abc")
        aws(founder)
        aws(f"ssm put-parameter --name image --type String --value {aws('ec2 describe-images --query Images[0].ImageId')}")
        deploy(predis, folder, *aws_options(vpc, subnets.values()), "--parameter=MachineImage=image")
        schemes = aws("elbv2 describe-load-balancers --query LoadBalancers[].Scheme")
        checks.that(schemes == ["internal"], f"there is an internal balancer: {schemes}")
        checks.that(not aws(noted), "the founder of a stack that failed is forgotten")
        checks.that(len(instances()) == 3, "three instances run")
        secret = aws(f"secretsmanager get-secret-value --secret-id {NAME}")
        checks.that(secret["SecretString"] == (folder / "acme-corp/secret.json").read_text(), "the secret is stored")
        template = (folder / "acme-corp/cloudformation.yaml").read_text()
        checks.that(":ecr:eu-west-1:210987654321:repository/team/predis\"" in template, "the role may pull the image")
        aws(founder)
        checks.that(not deploy(predis, folder)["changed"], "a second run changes no file")
        checks.that(aws(f"secretsmanager get-secret-value --secret-id {NAME}") == secret, "nor the secret")
        checks.that(aws(noted), "nor the founder")
        deploy(predis, folder, "--remove", "--yes")
        for line in ["secretsmanager list-secrets --query SecretList", noted,
                     "cloudformation describe-stacks --query Stacks", "iam list-roles --query Roles",
                     "autoscaling describe-auto-scaling-groups --query AutoScalingGroups"]:
            checks.that(not aws(line), f"nothing is left: {line}")
        ignored = set(re.findall(r"No Moto CloudFormation support for ([\w:]+)", server.log.read_text()))
        print(f"    moto ignores {', '.join(sorted(ignored))}")

    # An update keeps the values that parameters had, so a new default would not count.
    defaults = set()
    for more in ([], ["--gpu", "--cache-memory=48"]):
        deploy(predis, folder, "--no-start", *aws_options(), *more)
        template = (folder / "acme-corp/cloudformation.yaml").read_text()
        defaults.update(re.findall(r"^  (\w+):(?:.|\n    )*?Default: (.*)", template, re.MULTILINE))
    checks.that(0 < len(defaults) == len(dict(defaults)), f"no default depends on size or GPU: {defaults}")


def regions(predis, _, folder, checks):
    with contextlib.ExitStack() as ending:
        containers = Containers(predis, folder)
        machines = [Machine(containers, f"n{number}", ending) for number in range(6)]
        addresses = [machine.address for machine in machines]
        deploy(predis, folder, "--deployment-type=terraform", "--host", ",".join(addresses))
        nodes = outputs(copy_modules(folder) / "cluster", layout("cchhhw", addresses))["nodes"]
        head = "install_tools() { :; }; read_secret() { aws secretsmanager get-secret-value; }\n"
        boot(machines, lambda one: head + nodes[one.name]["script"])

        def placed():
            members = ctl(predis, folder, addresses[0], "cluster", "status")["nodes"]
            seen = [{node["region"] for node in members if node[what]} for what in ("primaries", "seats")]
            seen.append({node["region"] for node in members if node["role"] in ("voter", "leader")})
            if seen != [set("h"), set("hc"), set("hcw")]:
                raise lab.Failed(seen)
            return True

        checks.that(lab.until("primaries at home, a copy abroad, voters in three", 90, placed, 1), "all is placed")
        checks.that(fill(folder, addresses[0]) and is_filled(folder, addresses[3]), "keys set abroad are read at home")
        trainers = [one.name for one in machines if (one.root / "trainer.log").exists()]
        checks.that(trainers == ["n2", "n3", "n4"], f"the home region runs the trainers: {trainers}")
        wait_for_trainer(predis, folder, addresses[2])


def scaling(predis, _, folder, checks):
    (folder / "datadog.key").write_text("key")
    deploy(predis, folder, "--no-start", *aws_options(), "--monitoring=datadog", f"--datadog-key-file={folder}/datadog.key",
           "--datadog-site=datadoghq.eu")
    with contextlib.ExitStack() as ending:
        containers, group = Containers(predis, folder), []
        scale_out(containers, group, 3, ending)
        checks.that(fill(folder, group[0].host), "keys are set")
        wait_for_trainer(predis, folder, group[0].host)
        checks.that(group[0].read("datadog.env") == "DD_API_KEY=key\nDD_SITE=datadoghq.eu\n", "the agent gets Datadog's site")
        checks.that("--stop-timeout 134 " in group[0].read("predis.args"), "the stop timeout follows the memory")
        checks.that("TimeoutStopSec=164" in group[0].read("docker.service.d/predis.conf"), "and systemd waits longer")
        scale_out(containers, group, 1, ending)
        checks.that(all("--status SUCCESS" in one.read("calls") for one in group), "each signals its success")
        checks.that("get-login-password --region eu-west-1" in group[0].read("calls"), "it logs in where the image is")
        founder = next(one for one in group if one.name == os.readlink(folder / "founder"))
        group.remove(founder)
        boot([founder], lambda one: one.read("predis-leave"))
        names = {node["name"] for node in ctl(predis, folder, group[0].host, "cluster", "status")["nodes"]}
        checks.that(names == {one.name for one in group}, f"the founder has left: {names}")
        checks.that(is_filled(folder, group[0].host), "and the keys have stayed")
        (folder / "desired").write_text("0\n")  # As when the stack is deleted.
        boot(group, lambda one: one.read("predis-leave"))
        checks.that(all("complete-lifecycle-action" in one.read("calls") for one in [founder, *group]), "each may be ended")


def envoy(predis, _, folder, checks):
    deploy(predis, folder, "--no-start", *aws_options())
    config = (DEPLOY / "gateways/envoy.yaml").read_text().replace("/certs/", f"{folder}/acme-corp/certs/")
    (folder / "envoy.yaml").write_text(config)
    with contextlib.ExitStack() as ending:
        group = []
        scale_out(Containers(predis, folder), group, 3, ending)
        ending.enter_context(serving(folder, "envoy", "-c", folder / "envoy.yaml", "--concurrency", 1,
                                     "--disable-hot-restart"))
        lab.until("keys are set through Envoy", 30, lambda: fill(folder, "127.0.0.1"), 0.5)
        checks.that(len(ctl(predis, folder, "127.0.0.1", "cluster", "status")["nodes"]) == 3, "the admin API answers")
        os.kill(int(group[0].read("pid")), signal.SIGKILL)
        lab.until("Envoy avoids a dead node", 20, lambda: all(is_filled(folder, "127.0.0.1") for _ in range(9)), 0.5)
        checks.that(all(ctl(predis, folder, "127.0.0.1", "cluster", "status") for _ in range(6)), "for the admin API too")


def mesh(predis: str, _: int, folder: pathlib.Path, checks: lab.Checks) -> None:
    """The tokens are always right, so that the sidecars alone decide."""
    calls = {"proxy": lambda: fill(folder, "127.0.0.1"), "admin": lambda: ctl(predis, folder, "127.0.0.1", "cluster", "status")}

    def check(identity: str, signer: str, wanted: list[str]) -> None:
        reached = []
        with sidecar(folder, identity, signer):
            for name, call in calls.items():
                with contextlib.suppress(OSError, lab.Failed):
                    reached += [name] if call() else []
        checks.that(reached == wanted, f"{identity}, signed by {signer}, reaches {reached} instead of {wanted}")

    deploy(predis, folder, "--no-start", *aws_options())
    certify(folder / "mesh")
    certify(folder / "stranger")
    with contextlib.ExitStack() as ending:
        group: list[Machine] = []
        scale_out(Containers(predis, folder), group, 3, ending)
        with contextlib.ExitStack() as impostors:
            for node in group:
                impostors.enter_context(sidecar(folder, "other", node=node))
            check("app", "mesh", [])
        for node in group:
            ending.enter_context(sidecar(folder, "predis", node=node))
        for identity, wanted in {"app": ["proxy"], "operator": ["admin"], "other": []}.items():
            check(identity, "mesh", wanted)
            check(identity, "stranger", [])
        with sidecar(folder, "app"):
            os.kill(int(group[0].read("pid")), signal.SIGKILL)
            lab.until("the mesh avoids a dead node", 20, lambda: all(is_filled(folder, "127.0.0.1") for _ in range(9)), 0.5)


PARTS = {part.__name__: (part, needs) for part, *needs in [
    (checkov, "checkov", "helm"), (hadolint, "hadolint"), (modules, "tofu", "TOFU_PLUGINS", "shellcheck"),
    (example, "tofu", "TOFU_PLUGINS", "shellcheck", "moto_server", "aws"), (stack, "moto_server", "aws"),
    (regions, "tofu", "jq", "strip"), (scaling, "jq", "strip"), (clouds_kubernetes.chart, *clouds_kubernetes.TOOLS),
    (clouds_kubernetes.pods, *clouds_kubernetes.TOOLS, "strip"), (envoy, "envoy", "jq", "strip"),
    (mesh, "envoy", "openssl", "jq", "strip"),
]}


def run_part(entry, predis, base, folder, checks):
    """With a home of its own, and credentials that are good for moto alone."""
    part, needs = entry
    if missing := [need for need in needs if not shutil.which(need) and need not in os.environ]:
        print(f"  {part.__name__}: skipped, it needs {', '.join(missing)}")
        return
    if not (hosts := folder.parent / "hosts").exists():
        hosts.write_text("127.0.0.1 localhost\n")
        run("mount", "--bind", hosts, "/etc/hosts")
    os.environ.update(HOME=str(folder), KUBECONFIG=f"{folder}/kubeconfig", AWS_ENDPOINT_URL=f"http://127.0.0.1:{base}",
                      AWS_ACCESS_KEY_ID="none", AWS_SECRET_ACCESS_KEY="none", AWS_EC2_METADATA_DISABLED="true",
                      AWS_MAX_ATTEMPTS="2")
    try:
        part(predis, base, folder, checks)
    except (lab.Failed, OSError, subprocess.TimeoutExpired) as error:
        checks.that(False, f"{part.__name__}: {error}")


def main():
    if "CLOUDS_ISOLATED" in os.environ:
        os.umask(0o022)
        hostile_net.prepare()
        lab.run_parts("clouds", PARTS, 27000, run_part)
    elif not shutil.which("unshare") or attempt(*ISOLATED, "ip", "link", "add", "type", "veth").returncode:
        print("clouds: skipped, it needs root, ip and unshare for a network of its own")
    else:
        env = {name: os.environ[name] for name in ("PATH", "TMPDIR", "TOFU_PLUGINS") if name in os.environ}
        env.update(CLOUDS_ISOLATED="yes", PYTHONDONTWRITEBYTECODE="1")
        os.execvpe("unshare", [*ISOLATED, sys.executable, *sys.argv], env)


if __name__ == "__main__":
    main()
