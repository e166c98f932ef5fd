"""The shop itself: it serves pages from the cache, renders those that it misses, and times each request.

It uses only GET and SET, and tells the cache nothing about costs.
"""

import re
import threading
import time
from dataclasses import dataclass
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import redis  # type: ignore[import-not-found]

import database
import pages
from database import Database

TTL_S = 3600

CACHE_ERRORS = (redis.RedisError, redis.exceptions.RedisClusterException)

RENDERERS = {"home": pages.home, "product": pages.product, "category": pages.category, "sale": pages.sale}
COUNTS = {"product": database.PRODUCTS, "category": database.CATEGORIES}


@dataclass
class Totals:
    """What the shop's own clock has measured."""

    requests: int = 0
    hits: int = 0
    cache_errors: int = 0
    response_s: float = 0.0
    database_s: float = 0.0


class Shop:
    """The application."""

    def __init__(self, db: Database, cache: Any) -> None:
        self.db = db
        self.cache = cache
        self.is_sale_on = False
        self.totals = Totals()
        self.lock = threading.Lock()

    def route(self, path: str) -> tuple[str, int] | None:
        """Returns the kind and the number of the page at a path."""
        if path == "/":
            return "home", 0
        match = re.fullmatch(r"/(product|category)/([0-9]{1,9})", path)
        if not match or int(match[2]) >= COUNTS[match[1]]:
            return None
        return "sale" if match[1] == "category" and self.is_sale_on else match[1], int(match[2])

    def get(self, path: str) -> bytes | None:
        """Returns the page at a path, or None if there is none. The shop keeps working while the cache is down."""
        began = time.perf_counter()
        if not (route := self.route(path)):
            return None
        kind, number = route
        key = f"{kind}:{number}"
        body: bytes | None = None
        has_failed = False
        try:
            body = self.cache.get(key)
        except CACHE_ERRORS:
            has_failed = True
        is_hit = body is not None
        database_s = 0.0
        if body is None:
            missed = time.perf_counter()
            body = RENDERERS[kind](self.db, number)
            database_s = time.perf_counter() - missed
            has_failed = has_failed or not self.store(key, body)
        with self.lock:
            self.totals.requests += 1
            self.totals.hits += is_hit
            self.totals.cache_errors += has_failed
            self.totals.database_s += database_s
            self.totals.response_s += time.perf_counter() - began
        return body

    def store(self, key: str, body: bytes) -> bool:
        """Caches a page, and returns whether that worked."""
        try:
            self.cache.set(key, body, ex=TTL_S)
        except CACHE_ERRORS:
            return False
        return True

    def take_totals(self) -> Totals:
        """Returns the totals since the previous call."""
        with self.lock:
            totals, self.totals = self.totals, Totals()
        return totals


def serve(shop: Shop, port: int) -> str:
    """Serves the shop over HTTP on loopback, in the background, and returns its URL."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            body = shop.get(self.path.partition("?")[0])
            if body is None:
                self.send_error(HTTPStatus.NOT_FOUND)
                return
            self.send_response(HTTPStatus.OK)
            self.send_header("Content-Type", "text/html; charset=utf-8")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: Any) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", port), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"
