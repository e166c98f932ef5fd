"""The Rust client under the API of redis-rs, judged by Redis and by published crates."""

import subprocess

import pytest

from harness.nodes import address
from harness.rust_client import build_program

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
