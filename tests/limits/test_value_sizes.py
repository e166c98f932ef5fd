"""Values on both sides of every size at which the allocator or the replication log changes its method."""

import random
from concurrent.futures import ThreadPoolExecutor

BOUNDARIES = [64, 1024, 3584, 4096, 16 << 10, 1 << 20]


def churn(client, seed):
    """Sets, extends and deletes keys, and returns what they must hold."""
    rng = random.Random(seed)
    expected = {}
    for _ in range(200):
        key = f"{seed}:{rng.randrange(20)}"
        value = rng.randbytes(rng.choice(BOUNDARIES) + rng.randrange(-60, 60))
        match rng.choice(["set", "append", "delete"]):
            case "set":
                assert client.set(key, value, get=True) == expected.get(key)
                expected[key] = value
            case "append":
                expected[key] = expected.get(key, b"") + value
                assert client.append(key, value) == len(expected[key])
            case "delete":
                assert client.getdel(key) == expected.pop(key, None)
    return expected


def test_values_of_all_sizes_reach_a_replica_and_the_log_intact(lab):
    primary, replica = nodes = lab.cluster("--appendonly", "yes", mode="standalone", size=2)
    with ThreadPoolExecutor() as pool:
        parts = pool.map(lambda seed: churn(primary.connect(decode_responses=False), seed), range(4))
        expected = {key: value for part in parts for key, value in part.items()}
    nodes.wait_replicated()
    nodes.stop()
    nodes.start().settle()
    primary.ctl("cluster", "drain", primary.name, "--force")
    client = replica.connect(decode_responses=False)
    assert [key for key, value in expected.items() if client.get(key) != value] == []
    assert client.dbsize() == len(expected)
