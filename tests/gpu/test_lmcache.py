"""A real `lmcache server` stores KV caches in Predis through `predis_local.lmcache`, and gets the same bits back."""

import json
import os
import re
import subprocess
import time

import pytest
import redis

from harness import Cluster, wait_until

from .inference import CHUNK_TOKENS, LMCACHE, Engine, Server, kv_cache, plugin
from .local import local_node, socket_of

MIB = 1 << 20
# The long lease does not lapse while PyTorch is being imported on a small machine.
BOOTSTRAP = ["--partitions", 16, "--copies", 1, "--round-trip-ms", 500]


@pytest.fixture
def node(lab):
    return local_node(lab, *BOOTSTRAP, "--memory", "256mb").start()


@pytest.fixture
def server(lab, node):
    with Server(lab, plugin(socket=socket_of(node))) as server:
        yield server


@pytest.fixture
def engine(server):
    with small_engine(server) as engine:
        yield engine


def small_engine(server):
    return Engine(server, "small", kv_cache(layers=2, chunks=4))


def prompt(number, chunks=4):
    """Returns tokens that share no prefix with a prompt of another number."""
    return [number, *range(1, int(chunks * CHUNK_TOKENS))]


def chunk_keys(node):
    return set(node.client.scan_iter("lmcache:*"))


def check_both_sizes(node, server):
    """Stores four and a half chunks of 2 MiB, and as many of 32 MiB. LMCache leaves out the half."""
    for layers in (2, 32):
        before = chunk_keys(node)
        with Engine(server, f"org/model-{layers}", kv_cache(layers, chunks=4)) as engine:
            assert engine.retrieve(prompt(1, 4.5)) == 0
            assert engine.round_trip(prompt(1, 4.5)) == 4
            server.drop_l1()
            assert engine.retrieve(prompt(1, 2.5) + prompt(2, 1)) == 2
        assert [node.client.strlen(key) for key in chunk_keys(node) - before] == [layers * MIB] * 4
    assert server.adapter_status()["errors"] == {}


def test_chunks_come_back_from_host_memory(node, server):
    check_both_sizes(node, server)


def test_chunks_come_back_from_a_device(lab, emulator):
    node = local_node(lab, *BOOTSTRAP, "--device", "cuda:0", "--device-memory", "512mb")
    # Only the node sees the emulated driver, which PyTorch could not use.
    node.launcher = ["env", f"LD_LIBRARY_PATH={emulator}"]
    node.start()
    with Server(lab, plugin(socket=socket_of(node), timeout=120)) as server:
        check_both_sizes(node, server)
    assert node.client.info("device")["device_keys"] == 8


def test_a_lost_or_damaged_chunk_is_a_miss_and_the_next_store_replaces_it(node, server, engine):
    keys = []
    for chunks in range(1, 5):
        engine.store(prompt(1, chunks))
        server.drop_l1()
        keys += chunk_keys(node) - set(keys)
    third = keys[2]
    model, rank, _, chunk_hash = third.decode().removeprefix("lmcache:").split("@")
    deletion = {"keys": [{"chunk_hash_hex": chunk_hash, "model_name": model, "kv_rank": int(rank, 16)}]}
    for name, damage in {
        "evicted": lambda: node.client.delete(third),
        "too short": lambda: node.client.set(third, bytes(MIB)),
        "too long": lambda: node.client.append(third, b"x"),
        "a list": lambda: (node.client.delete(third), node.client.rpush(third, "x")),
        "deleted through LMCache": lambda: server.http("DELETE", "/cache/objects", deletion),
    }.items():
        damage()
        server.drop_l1()
        assert engine.retrieve(prompt(1)) == 2, name
        assert engine.round_trip(prompt(1)) == 4, name
    assert "has 1048576 bytes instead of 2097152" in server.log()


def test_cache_salts_are_kept_apart(server, engine):
    engine.store(prompt(1), salt="alice")
    server.drop_l1()
    assert [engine.retrieve(prompt(1), salt) for salt in ("", "bob", "alice")] == [0, 0, 4]


def test_eviction_sees_hits_in_l1_and_damages_no_chunk(node, server, engine):
    def touches():
        return node.client.info("commandstats").get("cmdstat_touch", {"calls": 0})["calls"]

    engine.store(prompt(1))
    wait_until(lambda: len(chunk_keys(node)) == 4, "the chunks are stored")
    # Storing may touch the chunks too, in the background.
    time.sleep(0.5)
    before = touches()
    engine.retrieve(prompt(1))
    wait_until(lambda: touches() > before, "a hit in L1 reaches the eviction policy")

    prompts = [prompt(number) for number in range(100, 150)]
    for tokens in prompts:
        engine.store(tokens)
    server.drop_l1()
    assert node.client.info("stats")["evicted_keys"] > 0
    assert sum(engine.retrieve(tokens) for tokens in prompts) > 0


def test_servers_on_two_nodes_share_encrypted_chunks_that_expire(lab, node):
    other = local_node(lab, "--memory", "256mb", join=node).start()
    cluster = Cluster([node, other]).settle()
    master_key = lab.directory / "master.key"
    master_key.write_bytes(os.urandom(32))
    serde = {"serde": {"type": "aesgcm", "master_key_path": str(master_key)}}
    prefill = kv_cache(layers=2, chunks=16)

    adapter = plugin(socket=socket_of(node), ttl=3600, workers=3) | serde
    with Server(lab, adapter) as server, Engine(server, "shared", prefill) as engine:
        engine.store(prompt(1, 16))
        server.drop_l1()
    assert all(member.connect(port=member.cluster_port).dbsize() for member in cluster)
    assert all(3000 < node.client.ttl(key) <= 3600 for key in chunk_keys(node))

    adapter = plugin(socket=socket_of(other), workers=1) | serde
    with Server(lab, adapter) as server, Engine(server, "shared", prefill) as engine:
        assert engine.retrieve(prompt(1, 16)) == 16


def test_a_late_paused_or_killed_node_causes_only_misses(lab):
    node = local_node(lab, *BOOTSTRAP)
    timeout_s = 3
    with Server(lab, plugin(socket=socket_of(node), timeout=timeout_s)) as server, small_engine(server) as engine:
        engine.store(prompt(1))
        assert engine.retrieve(prompt(1)) == 4
        server.drop_l1()
        assert engine.retrieve(prompt(1)) == 0
        assert server.log().count("Predis is unavailable") == 1
        node.start()
        server.wait_healthy()
        assert engine.round_trip(prompt(2)) == 4

        node.kill()
        node.start()
        assert engine.round_trip(prompt(3)) == 4

        server.drop_l1()
        with node.paused():
            assert engine.retrieve(prompt(3)) == 0
            began = time.monotonic()
            assert [engine.retrieve(prompt(3)) for _ in range(3)] == [0, 0, 0]
            assert time.monotonic() - began < timeout_s, "only the first lookup waits for the timeout"
        server.wait_healthy()
        wait_until(lambda: engine.round_trip(prompt(4)) == 4, "the node is used again")

        # The pause keeps the store in flight until the kill.
        with node.paused():
            engine.store(prompt(5))
            node.kill()
        server.drop_l1()
        wait_until(lambda: not server.adapter_status()["is_healthy"], "the adapter reports the outage")
        node.start()
        server.wait_healthy()
        assert engine.round_trip(prompt(6)) == 4


def test_the_token_file_is_read_again_and_no_token_is_shown(lab):
    node = local_node(lab, *BOOTSTRAP, "--require-auth").start()
    as_admin = ["--token-file", node.data_dir / "admin.token"]
    node.ctl("tenants", "create", "llm", *as_admin)
    first, second = (node.create_user(name, "--tenant", "llm", "--role", "read_write", *as_admin) for name in ("first", "second"))
    wrong_token = "predis_" + "a" * 43
    token_file = lab.directory / "lmcache.token"

    def cannot_write(client):
        try:
            return not client.set("probe", 1)
        except (redis.AuthenticationError, redis.exceptions.NoPermissionError):
            return True

    # Open connections, such as the adapter's, learn of a change slightly later than new ones.
    as_second = node.connect(**second)
    assert not cannot_write(as_second)

    with Server(lab, plugin(socket=socket_of(node), token_file=str(token_file))) as server, small_engine(server) as engine:
        assert token_file.name in server.adapter_status()["failure"]
        token_file.write_text(wrong_token)
        wait_until(lambda: "WRONGPASS" in server.log(), "the wrong token is reported")
        token_file.write_text(first["password"] + "\n")
        server.wait_healthy()
        assert engine.round_trip(prompt(1)) == 4

        token_file.write_text(second["password"] + "\n")
        node.ctl("users", "remove", "first", *as_admin)
        wait_until(lambda: cannot_write(node.connect(**first)), "the user is removed")
        assert engine.round_trip(prompt(2)) == 4

        node.ctl("users", "update", "second", "--role", "read_only", *as_admin)
        wait_until(lambda: cannot_write(as_second), "the user is read-only")
        assert engine.round_trip(prompt(3)) == 0
        assert server.log().count("failed: NOPERM") == 1
        assert engine.retrieve(prompt(2)) == 4

        shown = server.log() + json.dumps([server.http("GET", path) for path in ("/status", "/config")])
        for token in (wrong_token, first["password"], second["password"]):
            assert token not in shown


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("socket", ""),
        ("token", "secret"),
        ("token_file", 1),
        ("prefix", None),
        ("ttl", 0),
        ("ttl", "60"),
        ("timeout", True),
        ("workers", 0),
        ("workers", 1.5),
        ("host_ring", "no"),
    ],
)
def test_an_invalid_option_is_rejected(tmp_path, name, value):
    from lmcache.v1.distributed.l2_adapters import create_l2_adapter
    from lmcache.v1.distributed.l2_adapters.plugin_l2_adapter import PluginL2AdapterConfig

    adapter = plugin(**{"socket": str(tmp_path / "none"), name: value})
    with pytest.raises(ValueError, match=f"Predis: {name}") as error:
        create_l2_adapter(PluginL2AdapterConfig.from_dict(adapter))
    assert "secret" not in str(error.value)


def benchmark(lab, name, chunk_mib):
    """Returns the MiB per second of stores and of loads on a new node. Each round moves 256 MiB, and the last is verified."""
    node = local_node(lab, *BOOTSTRAP, "--memory", "4gb").start()
    adapter = {"type": "resp", "host": "127.0.0.1", "port": node.port} if name == "resp" else plugin(socket=socket_of(node))
    command = [*LMCACHE, "bench", "l2", "--l2-adapter", json.dumps(adapter), "--no-skip-verify", "--rounds=7"]
    output = subprocess.check_output([*command, f"--data-size-kb={chunk_mib << 10}", f"--num-keys={256 // chunk_mib}"], text=True)
    node.kill()
    assert "verified OK" in output
    store, _, load = map(float, re.findall(r"Throughput avg \(MB/s\): +([\d.]+)", output))
    return store, load


@pytest.mark.slow
def test_speed_beside_the_resp_adapter(lab):
    """Prints the figures of docs/guides/lmcache.md. The adapters take turns, so that a change in load affects both."""
    names = ("predis_local", "resp")
    print("MiB/s as median (min-max) of three runs")
    for chunk_mib in (2, 32):
        runs = [{name: benchmark(lab, name, chunk_mib) for name in names} for _ in range(3)]
        for name in names:
            stores, loads = (sorted(rates) for rates in zip(*(run[name] for run in runs), strict=True))
            cells = [f"{median:4.0f} ({low:.0f}-{high:.0f})" for low, median, high in (stores, loads)]
            print(f"{chunk_mib:2} MiB  {name:12}  store {cells[0]:16}  load {cells[1]}")
