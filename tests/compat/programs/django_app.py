"""A Django cache with the backend that the first argument names: `set_many`, `get_many` and `delete_many`."""

import sys

import rounds
from django.conf import settings
from django.core.cache import cache
from redis import Redis

observer = Redis.from_url(rounds.URL)


def job(number: int) -> None:
    """Runs one round."""
    values = {f"user:{number}:{index}": {"visits": index} for index in range(20)}
    cache.set_many(values)
    rounds.expect("get_many", cache.get_many(values), values)
    # Django's own backend sets the timeouts with separate commands in the same transaction.
    without_timeout = [key for key in values if observer.ttl(cache.make_key(key)) <= 0]
    rounds.expect("keys without a timeout", without_timeout, [])
    deleted = list(values)[:10]
    cache.delete_many(deleted)
    rounds.expect("after delete_many", cache.get_many(values), {key: values[key] for key in values if key not in deleted})


if __name__ == "__main__":
    settings.configure(CACHES={"default": {"BACKEND": sys.argv[1], "LOCATION": rounds.URL}})
    rounds.run(job)
