"""Runs the tests of kubernetes_changes.py and helm_changes.py in a network with no way out, so that no tool reaches a cluster."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from clouds_kubernetes import TOOLS
from harness.tools import require_program

pytestmark = [pytest.mark.root, pytest.mark.slow, pytest.mark.timeout(1800)]

UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]


def run_isolated(lab, name, *options, file="kubernetes_changes.py", tools=()):
    directories = [os.path.dirname(require_program(tool)) for tool in [*TOOLS, *tools, "strip", "ip", "unshare"]]
    if subprocess.call([*UNSHARE, "ip", "link", "add", "type", "veth"]):
        pytest.skip("needs the right to create namespaces and veth devices")
    test = f"{Path(__file__).with_name(file)}::{name}"
    options = [f"--predis={lab.binary}", f"--basetemp={lab.directory}/inner", "--timeout=0", "--capture=no", *options]
    environment = {"PATH": ":".join([os.environ["PATH"], *directories]), "PREDIS_TEST_ISOLATED": "yes"}
    subprocess.check_call([*UNSHARE, sys.executable, "-m", "pytest", test, *options], env=environment, umask=0o022)


def test_deploy_explains_stuck_pods_and_applies_custom_values(lab):
    run_isolated(lab, "test_custom_values")


def test_a_deployment_of_release_0_1_is_upgraded(lab, predis_0_1):
    run_isolated(lab, "test_old_folder", f"--old-predis={predis_0_1}")


@pytest.mark.parametrize("name", ["only_the_image", "rendered_output", "ipv6", "standalone", "regions"])
def test_helm_installs(lab, name):
    run_isolated(lab, f"test_{name}", file="helm_changes.py")


def test_a_release_is_upgraded_scaled_and_restored_and_outlives_its_certificate(lab, old_predis):
    run_isolated(lab, "test_a_year_in_the_life", f"--old-predis={old_predis}", file="helm_changes.py", tools=["weed"])
