import re

import pytest

from harness.tools import find_program, require_path, require_program

from .customer import FIRST_IMAGE, Customer, call
from .images import build_from_source, provide_monitoring_images


@pytest.fixture
def customer(lab):
    """A customer who has the images, and has not deployed yet."""
    if call(require_program("docker"), "ps", codes=()).returncode:
        pytest.skip("needs a running Docker engine")
    if not find_program("docker-compose") and call("docker", "compose", "version", codes=()).returncode:
        pytest.skip("needs Docker Compose")
    customer = Customer(lab)
    assert not customer.containers(), f"this engine already has a deployment {customer.name}, which is left alone"
    dry_run = call(lab.binary, "deploy", "--customer-id", customer.name, "--dry-run", cwd=lab.directory)
    provide_monitoring_images(lab.cleanup, dry_run.stdout)
    build_from_source(lab.cleanup, lab.binary, FIRST_IMAGE)
    yield customer
    customer.remove()


@pytest.fixture
def traces(customer):
    """Sets the variables by which ONBOARDING.md refers to the two traces."""
    files = {"FIRST_TRACE": "scarab_recs_a.csv.zst", "SECOND_TRACE": "arc_OLTP.csv.zst"}
    directory = require_path("TRACES", f"a directory with {' and '.join(files.values())}")
    customer.environment |= {variable: str(directory / name) for variable, name in files.items()}


@pytest.fixture
def full_cache(customer, traces):
    """Deploys, and replays the traces, which fill the cache and provide enough data to train a model."""
    customer.create()
    customer.export_variables()
    customer.shell(customer.onboarding("Watch it learn")[2])
    assert re.search("evicted_keys:[1-9]", customer.redis_cli("info stats"))
