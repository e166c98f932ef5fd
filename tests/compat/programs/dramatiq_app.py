"""Dramatiq with Redis as its broker and result backend: a message, a delayed message, a pipeline and a group."""

import time

import dramatiq
import rounds
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

broker = RedisBroker(url=rounds.URL)
broker.add_middleware(Results(backend=RedisBackend(url=rounds.URL)))
dramatiq.set_broker(broker)


@dramatiq.actor(store_results=True)
def add(left: int, right: int) -> int:
    """Adds two numbers."""
    return left + right


def job(number: int) -> None:
    """Runs one round."""
    wait = {"block": True, "timeout": 1000 * rounds.JOB_TIMEOUT_S}
    plain = add.send(number, 1)
    delayed = add.send_with_options(args=(number, 2), delay=100)
    pipeline = (add.message(number, 1) | add.message(2)).run()
    group = dramatiq.group([add.message(number, index) for index in range(3)]).run()
    rounds.expect("message", plain.get_result(**wait), number + 1)
    rounds.expect("delayed message", delayed.get_result(**wait), number + 2)
    rounds.expect("pipeline", pipeline.get_result(**wait), number + 3)
    rounds.expect("group", list(group.get_results(**wait)), [number, number + 1, number + 2])


def batch(number: int) -> None:
    """Runs one round of plain messages."""
    messages = [add.send(number, 0) for _ in range(rounds.BATCH)]
    results = {message.get_result(block=True, timeout=1000 * rounds.JOB_TIMEOUT_S) for message in messages}
    rounds.expect("results", results, {number})


if __name__ == "__main__":
    rounds.start_worker("dramatiq", "dramatiq_app")
    # A blocking wait ends after redis-py's socket timeout of 5 s, and many workers can take longer to start.
    backend = broker.get_results_backend()
    first_key = backend.build_message_key(add.send(0, 0))
    while not backend.client.exists(first_key):
        time.sleep(0.1)
    rounds.run(batch if rounds.BATCH else job)
