"""Libraries in Sentinel mode find the primary of standalone mode, and keep working when primaries are killed."""

import pytest

from harness import wait_until


def primary_of(cluster):
    port = int(cluster.first_running().client.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1])
    return next(node for node in cluster if node.port == port)


@pytest.mark.parametrize("has_sentinel_ports", [False, True])
@pytest.mark.parametrize("library", ["redis-py-sentinel", "ioredis-sentinel", "go-redis-sentinel", "celery"])
def test_a_library_follows_two_failovers(lab, program, has_sentinel_ports):
    cluster = lab.cluster(mode="standalone")
    ports = [lab.port() if has_sentinel_ports else node.port for node in cluster]
    for node, port in zip(cluster, ports, strict=True):
        if has_sentinel_ports:
            node.flags += ["--sentinel-port", port]
            node.client.config_set("sentinel-port", port)
    program.start(cluster[0], ports)

    for _ in range(2):
        primary = wait_until(lambda: primary_of(cluster), "the primary is known")
        primary.kill()
        program.wait_for_good_rounds()
        primary.start()
        cluster.activate().wait_for_voters().settle()
        program.wait_for_good_rounds()
