"""redis-py in Sentinel mode: writes to the primary, and reads from a replica."""

import rounds
from redis.sentinel import Sentinel

sentinel = Sentinel(rounds.SENTINELS, min_other_sentinels=1, socket_timeout=5)
primary = sentinel.master_for("mymaster")
replica = sentinel.slave_for("mymaster")


def job(number: int) -> None:
    """Runs one round."""
    key = f"key:{number}"
    rounds.expect("SET", primary.set(key, number), True)
    rounds.wait_for("the replica", lambda: replica.get(key) == b"%d" % number)
    rounds.wait_for("a replica to be listed", lambda: bool(sentinel.discover_slaves("mymaster")))


if __name__ == "__main__":
    rounds.run(job)
