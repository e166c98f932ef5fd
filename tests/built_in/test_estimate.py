"""Under Redis's policies, INFO and the console say what `learned` would save."""

import itertools
import random

import pytest

from harness import wait_until
from harness.browser import check_appearance, visit
from harness.ops import Api

from .servers import SMALL, learning, start_traffic


def wait_for_verdict(node):
    def fields():
        found = learning(node)
        return "learned_estimate_reads" in found and found

    return wait_until(fields, "there is evidence", 240, 0.5)


def percent(text):
    return float(text.removesuffix("%"))


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru"])
def test_info_on_every_node_has_the_saving_and_nothing_is_trained(lab, policy):
    primary, replica = lab.cluster(*SMALL, "--maxmemory-policy", policy, mode="standalone", size=2)
    assert learning(primary) == {"trainer": "none", "learned_estimate": "collecting"}
    start_traffic(lab, primary)
    for node in (primary, replica):
        fields = wait_for_verdict(node)
        assert (fields["learned_estimate"], fields["learned_estimate_objective"]) == ("gain", "origin_time")
        assert 10 < percent(fields["learned_estimate_origin_time_saved_perc"]) < 80
    assert primary.client.info()["learned_estimate"] == "gain"
    assert primary.client.config_get("maxmemory-policy") == {"maxmemory-policy": policy}
    assert not primary.ctl_json("models", "list")["models"]

    primary.client.config_resetstat()
    assert learning(primary)["learned_estimate"] == "collecting"


def test_no_gain_is_claimed_where_lru_is_perfect(lab):
    """Each key is read again at once, or never."""
    node = lab.standalone(*SMALL, "--maxmemory-policy", "allkeys-lru")
    chance = random.Random(1)
    numbers = (read // 2 - chance.randrange(100) for read in itertools.count())
    start_traffic(lab, node, numbers, has_costs=False)
    fields = wait_for_verdict(node)
    assert fields["learned_estimate"] in ("no_gain", "loss")
    assert percent(fields["learned_estimate_misses_saved_perc"]) <= 0


@pytest.mark.quick
@pytest.mark.parametrize("flags", [[], [*SMALL, "--maxmemory-policy", "volatile-ttl"], ["--maxmemory-policy", "allkeys-lru"]])
def test_without_shadow_caches_there_is_no_estimate(lab, flags):
    assert learning(lab.standalone(*flags)) == {"trainer": "none", "learned_estimate": "unavailable"}


def test_a_volatile_policy_has_no_estimate_while_many_keys_lack_a_ttl(lab):
    node = lab.standalone(*SMALL, "--maxmemory-policy", "volatile-lru")
    wait_until(lambda: learning(node)["learned_estimate"] == "collecting", "the policy is simulated")
    node.client.set("kept", "v" * 100_000)
    wait_until(lambda: learning(node)["learned_estimate"] == "unavailable", "it is no longer simulated")


def test_the_console_shows_the_figures_of_info(lab, browser):
    api = Api(lab.port())
    node = lab.standalone(*SMALL, "--maxmemory-policy", "allkeys-lru", "--console-port", api.port)
    stop_traffic = start_traffic(lab, node)
    wait_for_verdict(node)
    stop_traffic()

    def shown():
        estimate = api.json("/api/learning")["tenants"][0]["learned_estimate"]
        return estimate["reads"] == int(learning(node)["learned_estimate_reads"]) and estimate

    saved = wait_until(shown, "the console has polled the final figures")["origin_time_saved"]
    assert 100 * saved == pytest.approx(percent(learning(node)["learned_estimate_origin_time_saved_perc"]), abs=0.01)
    for path in ("/", "/learning"):
        visit(browser, f"http://127.0.0.1:{api.port}{path}")
        browser.get_by_text("The policy learned would do better").wait_for()
        assert browser.locator(f'data[value="{-saved}"]').count() == 1
    check_appearance(browser, "learned-estimate")
