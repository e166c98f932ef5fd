"""A deployment on Docker keeps its keys and its services through an upgrade and a rotation of its secrets."""

import re
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress

import pytest

from .customer import ALL_TARGETS_UP, EVERY_NODE, FIRST_IMAGE, NODES, assert_verified
from .images import build_prebuilt

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(1800)]

SECOND_IMAGE = "predis-demonstration:2"
OLD_IMAGE = "predis-demonstration:old"


def services_that_use_green(customer):
    # The console restarts with the new image at the end, and then lists no nodes until its first poll.
    with suppress(OSError):
        if customer.targets().get("green-3:9090") == "up":
            yield "prometheus"
        nodes = {node["name"]: node for node in customer.api("/api/cluster")["nodes"]}
        if nodes and not any(nodes[name]["primaries"] for name in NODES):
            if customer.api("/api/keys/value?key=kept", "admin"):
                yield "console"
            if customer.api("/api/learning")["trainer"] == "active":
                yield "trainer"


def test_a_full_cache_is_upgraded_and_its_secrets_are_rotated(lab, browser, customer, full_cache):
    build_prebuilt(lab.cleanup, lab.binary, SECOND_IMAGE)
    customer.environment["IMAGE"] = SECOND_IMAGE
    upgrade, rotate = customer.onboarding("Change the deployment")
    customer.redis_cli("set kept yes")
    keys_before = int(customer.redis_cli("dbsize"))

    services = set()
    with ThreadPoolExecutor() as pool:
        upgrading = pool.submit(customer.shell, upgrade)
        while not wait([upgrading], timeout=1).done:
            services.update(services_that_use_green(customer))
    assert_verified(upgrading.result())
    assert services == {"console", "trainer", "prometheus"}
    assert int(customer.redis_cli("dbsize")) >= 0.99 * keys_before
    assert customer.redis_cli("get kept") == "yes"
    assert {customer.containers()[service]["Config"]["Image"] for service in [*NODES, "console", "trainer"]} == {SECOND_IMAGE}
    assert customer.targets() == ALL_TARGETS_UP

    assert_verified(customer.shell(rotate))
    customer.deploy("--rotate", "--overlap", "1s")
    expired_at = time.time() + 1
    # A lease lasts 30 s, so only a trainer with the new token has one after this.
    time.sleep(40)
    assert customer.api("/api/learning")["trainer"] == "active"
    customer.log_in(browser, "monitor")
    summary = customer.api("/api/summary")
    assert summary["poll_error"] is None
    assert summary["at"] > expired_at
    assert customer.targets() == ALL_TARGETS_UP


def test_a_deployment_of_the_previous_release_gets_all_services_and_then_the_new_image(lab, old_predis, customer):
    build_prebuilt(lab.cleanup, old_predis, OLD_IMAGE, 'CMD ["server"]')
    customer.create(OLD_IMAGE, predis=old_predis)
    customer.redis_cli("set kept yes")
    token = customer.token("app")
    started = customer.start_times(*NODES)

    assert_verified(customer.deploy())
    assert customer.start_times(*NODES) == started
    customer.export_variables()
    assert re.search(EVERY_NODE, customer.shell("predis ctl models status"))

    assert_verified(customer.deploy("--image", FIRST_IMAGE, "--step", "50%", "--every", "3s"))
    assert customer.token("app") == token
    assert customer.redis_cli("get kept") == "yes"
    assert customer.api("/api/learning")["trainer"] == "active"
    assert customer.containers()["blue-1"]["Config"]["StopTimeout"] > 120
