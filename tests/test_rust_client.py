"""The Rust client on real nodes: judged by Redis and by published crates, and while nodes fail or are busy."""

import subprocess
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from durability.logs import enable_log
from harness.nodes import address
from harness.rust_client import Shell, build_program
from harness.waiting import assert_stays, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

ROUNDS = 3000


def run(program, *args):
    result = subprocess.run([program, *map(str, args)], capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.fixture(scope="module")
def differential():
    return build_program("differential")


@pytest.fixture(scope="module")
def published_crates():
    return build_program("published_crates")


def test_random_commands_and_pipelines_get_the_results_of_redis(differential, peer, cluster):
    for seed in (1, 2):
        output = run(differential, address(peer.port), address(cluster[0].grpc_port), seed, ROUNDS)
        assert output.count(f"{ROUNDS} equal results") == 3


def test_a_rate_limiter_a_session_store_a_lock_and_a_queue_work(published_crates, cluster):
    run(published_crates, address(cluster[0].grpc_port))
    assert cluster[0].client.get("counter") == "40"


def test_a_subscriber_reports_a_gap_and_continues_when_its_node_dies(lab, cluster):
    shell = Shell(lab, cluster[0])
    events = shell.start("subscribe news")
    assert shell.wait(events) == "subscribed"
    victim = next(node for node in cluster if node.client.client_list(_type="pubsub"))
    survivor = next(node for node in cluster if node is not victim)
    survivor.client.publish("news", "before")
    wait_until(lambda: "before" in shell.results(events), "the first message arrives")

    victim.kill()
    wait_until(lambda: "gap" in shell.results(events), "a gap is reported")
    wait_until(lambda: cluster.member(victim)["status"] != "up", "the node is declared down")
    survivor.wait_writable().client.publish("news", "after")
    wait_until(lambda: "after" in shell.results(events), "the second message arrives")
    seen = shell.results(events)
    assert seen[:3] == ["subscribed", "before", "disconnected"]
    assert seen.index("gap") < seen.index("after")
    assert (seen.count("before"), seen.count("after")) == (1, 1)


def test_waitaof_covers_the_clients_own_writes(lab, cluster):
    enable_log(cluster, "everysec")
    key = cluster.keys_on(cluster[0], replica=cluster[1])[0]
    shell = Shell(lab, cluster[0])
    shell.run(f"call SET {key} 1")
    assert shell.run("call WAITAOF 1 1 30000") == "Array([Integer(1), Integer(1)])"
    with cluster[1].paused():
        shell.run(f"call SET {key} 2")
        assert shell.run("call WAITAOF 1 1 300").endswith(", Integer(0)])")


def test_a_lease_is_renewed_and_released_after_the_node_that_granted_it_has_died(lab, cluster):
    shell = Shell(lab, cluster[0])
    first, second, granting = (address(node.grpc_port) for node in cluster)
    token = shell.run(f"begin {granting} 0")
    cluster[2].kill()
    wait_until(lambda: cluster.member(cluster[2])["status"] != "up", "the node is declared down")
    assert shell.run(f"begin {first} {token}") == token
    assert shell.run(f"begin {second} 0") == "FailedPrecondition"
    assert shell.run(f"end {second} {token}") == token
    assert int(shell.run(f"begin {first} 0")) > int(token)


@pytest.mark.parametrize("through", ["client", "proxy"])
def test_a_call_that_waits_for_a_long_script_holds_up_no_other(lab, cluster, through):
    owner, proxy = cluster[0], cluster[1]
    occupied, free = cluster.keys_on(owner)[:2]
    owner.client.config_set("busy-reply-threshold", 600_000)
    owner.client.mset({occupied: "occupied", free: "free"})
    shell = Shell(lab, owner)
    with ThreadPoolExecutor() as pool:

        def get(key):
            if through == "proxy":
                return pool.submit(proxy.client.get, key)
            return pool.submit(shell.wait, shell.start(f"call GET {key}"))

        assert get(free).result() == "free"
        script = pool.submit(owner.client.eval, "while true do end", 1, occupied)
        try:
            wait_until(lambda: not wait([get(occupied)], timeout=0.3).done, "the script occupies its partition")
            waiting = get(occupied)
            assert_stays(lambda: get(free).result(timeout=1.5) == "free", "other partitions are served", 3)
            assert not waiting.done()
        finally:
            owner.client.script_kill()
        assert "killed" in str(script.exception())
        assert waiting.result() == "occupied"


def test_a_large_reply_travels_on_a_connection_of_its_own(lab):
    node = lab.cluster(size=1)[0]
    node.client.mset({"large": "x" * (8 << 20), "medium": "x" * (512 << 10)})
    shell = Shell(lab, node)

    def libraries():
        return {client["lib-name"] for client in node.client.client_list()}

    assert shell.run("call GET medium") == f"{512 << 10} bytes"
    assert "predis-client-exclusive" not in libraries()
    assert shell.run("call GET large") == f"{8 << 20} bytes"
    assert "predis-client-exclusive" in libraries()
    # A write cannot be repeated, so its reply stays on the shared connection.
    assert shell.run("call GETDEL large") == f"{8 << 20} bytes"
