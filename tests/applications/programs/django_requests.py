"""Writes new entries of Django's `cache` or `sessions`, as the first argument says, and reads each back once."""

import sys
import time

import journal
import rounds
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache
from redis.sentinel import Sentinel, SentinelConnectionPool


class PrimaryPool(SentinelConnectionPool):
    """Django's backend has no setting for Sentinel, but accepts a class of pool."""

    @classmethod
    def from_url(cls, _url, **options):
        return cls("mymaster", Sentinel(rounds.SENTINELS), **options)


def use_cache(number: int) -> None:
    key = f"page:{rounds.INSTANCE}:{number}"
    # The default of five minutes could expire on a slow machine, and look like a loss.
    cache.set(key, number, timeout=3600)
    journal.record("acknowledged", cache.make_key(key))
    rounds.expect("the entry can be read", cache.get(key) == number, True)
    journal.record("completed", cache.make_key(key))
    time.sleep(journal.INTERVAL_S)


def use_session(number: int) -> None:
    session = SessionStore()
    session["user"] = number
    session.save()
    journal.record("acknowledged", cache.make_key(session.cache_key))
    # Django hides an error in loading a session, and logs the user out.
    rounds.expect("the user is logged in", SessionStore(session.session_key).get("user") == number, True)
    journal.record("completed", cache.make_key(session.cache_key))
    time.sleep(journal.INTERVAL_S)


if __name__ == "__main__":
    backend = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": rounds.URL}
    if rounds.SENTINELS:
        backend["OPTIONS"] = {"pool_class": PrimaryPool}
    settings.configure(CACHES={"default": backend})
    rounds.run({"cache": use_cache, "sessions": use_session}[sys.argv[1]])
