"""Job queues and other programs for one Redis run on `predis standalone`, also while one of three nodes is killed."""

import re

import pytest

from harness import wait_until
from harness.tools import require_program
from lab import encode
from types_lab import Client

LIBRARIES = ["celery", "rq", "arq", "dramatiq", "bullmq", "bull", "sidekiq", "channels", "symfony"]

# Celery 5.7 sometimes crashes with this message when it loses its connection during a task, also with Redis. Any other exit
# would mean that it has received an error reply that it does not know.
CELERY_RECONNECT_BUG = "Unrecoverable error: AttributeError(\"'NoneType' object has no attribute 'hostname'\")"


class OneNode:
    """The scenario without a failure."""

    kills_primary = False

    def __init__(self, lab):
        self.entry = lab.standalone()

    def inject_failure(self):
        pass


class ThreeNodes:
    """Clients connect to the node `entry`, and `victim` is killed. Node 0 is the primary, and 1 and 2 are its replicas."""

    def __init__(self, lab, entry, victim):
        self.cluster = lab.cluster(mode="standalone")
        wait_until(lambda: len(self.holders()) == 3, "all nodes have the keys")
        holders = self.holders()
        self.primary = holders[0]
        self.entry = holders[entry]
        self.victim = holders[victim]
        self.kills_primary = self.victim is self.primary

    def holders(self):
        """Returns the nodes that are in sync, with the primary first."""
        status = self.cluster.status()
        partition = status["partitions"][self.cluster.first_running().ctl_json("topology")["colocated_in"]]
        by_name = {node.name: node for node in self.cluster}
        by_id = {member["id"]: by_name[member["name"]] for member in status["nodes"]}
        return [by_id[member] for member in sorted(partition["in_sync"], key=lambda member: member != partition["primary"])]

    def inject_failure(self):
        assert self.holders()[0] is self.primary
        self.victim.kill()
        wait_until(lambda: self.victim not in self.holders(), "the dead node is dropped")
        if self.victim is self.entry:
            self.victim.spawn()
        self.entry.wait_writable()


SCENARIOS = {
    "one-node": OneNode,
    "replica-killed": lambda lab: ThreeNodes(lab, entry=0, victim=1),
    "via-primary": lambda lab: ThreeNodes(lab, entry=0, victim=0),
    # One of the replicas takes over, and the other forwards to it.
    "via-replica-1": lambda lab: ThreeNodes(lab, entry=1, victim=0),
    "via-replica-2": lambda lab: ThreeNodes(lab, entry=2, victim=0),
}


@pytest.fixture(params=SCENARIOS)
def scenario(request, lab):
    scenario = SCENARIOS[request.param](lab)
    # The programs use only database 0, and would not notice if all keys vanished.
    replicas = len(lab.nodes) - 1
    with scenario.entry.connect(db=9) as client:
        client.set("marker", "kept")
        assert client.wait(replicas, 20_000) == replicas
    yield scenario
    assert scenario.entry.connect(db=9).get("marker") == "kept"


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_program_keeps_working(library, program, scenario):
    """Replication is asynchronous, so the rounds that overlap a primary's death may fail in any way."""
    program.start(scenario.entry)
    scenario.inject_failure()
    program.wait_for_good_rounds()
    if not scenario.kills_primary:
        program.assert_undisturbed()
    if library == "celery":
        assert program.worker_restarts() <= program.log().count(CELERY_RECONNECT_BUG)


def test_a_message_does_not_overtake_an_unconfirmed_subscription(scenario):
    """Celery relies on this order between two connections."""
    scenario.inject_failure()
    with Client(scenario.entry.port) as subscriber, Client(scenario.entry.port) as publisher:
        subscriber.must("SUBSCRIBE", "first")
        for number in range(2000):
            channel = f"result-{number}"
            subscriber.send(encode("SUBSCRIBE", channel))
            assert publisher.call("PUBLISH", channel, "done") == 1
            assert subscriber.reply()[0] == b"subscribe"
            assert subscriber.reply()[0] == b"message"
            subscriber.must("UNSUBSCRIBE", channel)


@pytest.mark.slow
@pytest.mark.timeout(1000)
def test_redis_benchmark_runs_with_its_defaults(lab, scenario):
    client = scenario.entry.client
    # It exits when it loses a connection, so a primary is killed beforehand.
    if scenario.kills_primary:
        scenario.inject_failure()
    benchmark = lab.spawn("benchmark", require_program("redis-benchmark"), "-p", scenario.entry.port)
    if not scenario.kills_primary:
        wait_until(lambda: client.exists("key:__rand_int__"), "the benchmark writes")
        scenario.inject_failure()
    assert benchmark.wait() == 0

    output = (lab.directory / "benchmark.log").read_text()
    assert not re.findall("(?:warning|error).*", output, re.IGNORECASE)
    assert "====== MSET" in output
    # It checks no reply, so count what it wrote. With many clients, it can send a few more requests than it was asked to.
    assert int(client.get("counter:__rand_int__")) >= 100_000


def test_fields_get_an_expiry_time_in_a_full_server(lab):
    client = lab.standalone("--maxmemory-policy", "noeviction").client
    client.hset("hash", "field", 1)
    client.config_set("maxmemory", 1)
    assert client.hexpire("hash", 100, "field") == [1]
