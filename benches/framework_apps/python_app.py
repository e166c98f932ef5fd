"""Serves the requests of `benches/frameworks.py` with Django or with dogpile.cache. The origin is a sleep.

usage: python_app.py django|dogpile PORT RATE REQUESTS RESULTS
"""

import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from redis.exceptions import LockError  # type: ignore[import-not-found]

THREADS = 96
PAGE_BYTES = 30_000
TTL_S = 3600
SESSION = {"user": "u" * 300}

request_state = threading.local()


def render() -> str:
    """Stands in for the database and the templates, and adds its time to the request's."""
    began = time.perf_counter()
    time.sleep(request_state.cost_s)
    request_state.origin_s += time.perf_counter() - began
    return "p" * PAGE_BYTES


class Django:
    """Caches whole pages with `cache_page`, and keeps sessions only in the cache."""

    def __init__(self, port: int) -> None:
        import django  # type: ignore[import-not-found]
        from django.conf import settings  # type: ignore[import-not-found]

        backend = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://127.0.0.1:{port}"}
        settings.configure(CACHES={"default": backend}, SECRET_KEY="benchmark", ALLOWED_HOSTS=["*"])
        django.setup()
        from django.contrib.sessions.backends.cache import SessionStore  # type: ignore[import-not-found]
        from django.http import HttpResponse  # type: ignore[import-not-found]
        from django.test import RequestFactory  # type: ignore[import-not-found]
        from django.views.decorators.cache import cache_page  # type: ignore[import-not-found]

        self.session_store = SessionStore
        self.requests = RequestFactory()
        self.view = cache_page(TTL_S)(lambda _: HttpResponse(render()))

    def serve(self, key: str) -> None:
        """Serves a page."""
        self.view(self.requests.get(f"/products/{key}"))

    def log_in(self, _user: int) -> str:
        """Creates a session, and returns its cookie."""
        session = self.session_store()
        session.update(SESSION)
        session.save()
        return str(session.session_key)

    def has_session(self, cookie: str) -> bool:
        """Returns true if the user is still logged in."""
        return "user" in self.session_store(cookie)


class Dogpile:
    """Caches a function's results behind distributed locks, with one pool of connections for all threads."""

    def __init__(self, port: int) -> None:
        from dogpile.cache import make_region  # type: ignore[import-not-found]

        arguments = {"host": "127.0.0.1", "port": port, "distributed_lock": True, "thread_local_lock": False, "lock_timeout": 30}
        self.region: Any = make_region().configure("dogpile.cache.redis", arguments=arguments | {"redis_expiration_time": TTL_S})

    def serve(self, key: str) -> None:
        """Serves a page."""
        self.region.get_or_create(f"shop.views:product|{key}", render)

    def log_in(self, user: int) -> str:
        """Creates a session, and returns its cookie."""
        self.region.set(f"session:{user}", SESSION)
        return f"session:{user}"

    def has_session(self, cookie: str) -> bool:
        """Returns true if the user is still logged in."""
        return bool(self.region.get(cookie))


def main() -> None:
    """Writes each request's origin time and response time in ms, whether it lost its session or lock, its reads and misses."""
    framework, port, rate, requests, results = sys.argv[1:]
    app = Django(int(port)) if framework == "django" else Dogpile(int(port))
    cookies: dict[int, str] = {}

    def handle(line: str) -> list[float]:
        key, cost_s, new_user, returning_user = line.split()
        began = time.perf_counter()
        request_state.cost_s = float(cost_s)
        request_state.origin_s = 0.0
        cookie = cookies.pop(int(returning_user), None)
        is_lost = cookie is not None and not app.has_session(cookie)
        try:
            app.serve(key)
        except LockError:
            is_lost = True
        if int(new_user) >= 0:
            cookies[int(new_user)] = app.log_in(int(new_user))
        reads, misses = 1 + (cookie is not None), is_lost + (request_state.origin_s > 0)
        return [1e3 * request_state.origin_s, 1e3 * (time.perf_counter() - began), is_lost, reads, misses]

    began = time.monotonic()
    futures = []
    with ThreadPoolExecutor(THREADS) as pool:
        for number, line in enumerate(Path(requests).read_text().splitlines()):
            time.sleep(max(0.0, began + number / int(rate) - time.monotonic()))
            futures.append(pool.submit(handle, line))
    Path(results).write_text(json.dumps([future.result() for future in futures]))


if __name__ == "__main__":
    main()
