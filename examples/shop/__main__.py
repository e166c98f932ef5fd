"""A small web shop with a SQLite database and a cache, and visitors for it. It needs Python 3.11 and redis-py.

At first, nearly all pages are cheap. Then a sale begins, and the page of each category runs an expensive query. The cache should
have about 128 MB for keys, which is a fifth of the pages. The times that are printed come from the shop's own clock.
"""

import argparse
import json
import signal
import sys
import tempfile
import time
from dataclasses import asdict
from pathlib import Path
from typing import Any

try:
    import redis  # type: ignore[import-not-found]
except ImportError:
    sys.exit("error: the shop needs redis-py: pip install redis")

import shoppers
from database import Database
from service import CACHE_ERRORS, Shop, Totals, serve

TIMEOUT_S = 2.0

# After a stall, the visitors catch up on at most this much time.
MAX_BACKLOG_S = 1.0


def address(text: str) -> tuple[str, int]:
    """Parses HOST:PORT."""
    host, _, port = text.rpartition(":")
    if not host or not port.isdecimal() or int(port) > 65535:
        raise argparse.ArgumentTypeError(f"{text!r} is not HOST:PORT")
    return host.strip("[]"), int(port)


def positive(text: str) -> float:
    """Parses a number above zero."""
    if not float(text) > 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not above 0")
    return float(text)


def parse_arguments() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(prog="shop", description=__doc__)
    add = parser.add_argument
    add("--addr", type=address, default="127.0.0.1:6379", metavar="HOST:PORT", help="the cache (default: %(default)s)")
    add("--cluster", action="store_true", help="use a cluster client")
    add("--tls-ca", type=Path, metavar="FILE", help="use TLS, and trust this CA certificate")
    add("--user", metavar="NAME", help="log in as this user")
    add("--token-file", type=Path, metavar="FILE", help="the file with the user's token or password")
    add("--port", type=int, default=0, help="the shop's HTTP port on 127.0.0.1 (default: any free one)")
    add("--rate", type=positive, default=1000, help="requests per second (default: %(default)s)")
    add("--sale-after", type=float, default=60, metavar="SECONDS", help="when the sale begins (default: %(default)s)")
    add("--duration", type=positive, default=360, metavar="SECONDS", help="when to stop (default: %(default)s)")
    add("--min-requests", type=int, default=0, metavar="COUNT", help="go on after --duration until so many are sent")
    add("--every", type=positive, default=30, metavar="SECONDS", help="how often to print a line (default: %(default)s)")
    add("--seed", type=int, default=1, help="the seed of the visitors (default: %(default)s)")
    add("--json", action="store_true", help="print one JSON object per line")
    return parser.parse_args()


def connect(args: argparse.Namespace) -> Any:
    """Returns a client of the cache, which has replied once."""
    options = {"username": args.user, "socket_timeout": TIMEOUT_S, "socket_connect_timeout": TIMEOUT_S}
    if args.token_file:
        options["password"] = args.token_file.read_text().strip()
    if args.tls_ca:
        options |= {"ssl": True, "ssl_ca_data": args.tls_ca.read_text()}
    cache = (redis.RedisCluster if args.cluster else redis.Redis)(*args.addr, **options)
    # One of these keys is on another node, if the address belongs to a cluster that redirects clients. They are never written,
    # because the time until that write would count as the cost of a miss.
    for number in range(16):
        cache.exists(f"unknown:{number}")
    return cache


def report(totals: Totals, at_s: float, is_sale_on: bool, as_json: bool) -> None:
    """Prints the figures of one interval."""
    if as_json:
        print(json.dumps({"at_s": round(at_s), "sale": is_sale_on, **asdict(totals)}), flush=True)
        return
    requests = max(totals.requests, 1)
    print(
        f"{round(at_s) // 60:2}:{round(at_s) % 60:02}  {'yes' if is_sale_on else 'no':4}  {totals.requests:8}"
        f"  {totals.hits / requests:9.1%}  {1e3 * totals.response_s / requests:8.3f} ms"
        f"  {1e3 * totals.database_s / requests:8.3f} ms  {totals.cache_errors:12}",
        flush=True,
    )


def send_visitors(shop: Shop, args: argparse.Namespace) -> None:
    """Requests pages at a steady rate, and reports on each interval."""
    if not args.json:
        print(" time  sale  requests  hit ratio     response     database  cache errors", flush=True)
    began = due = time.monotonic()
    report_at_s = min(args.every, args.duration)
    for sent, path in enumerate(shoppers.paths(args.seed)):
        now = time.monotonic()
        if now - began >= report_at_s:
            report(shop.take_totals(), now - began, shop.is_sale_on, args.json)
            if now - began < args.duration:
                report_at_s = min(report_at_s + args.every, args.duration)
            elif sent < args.min_requests:
                report_at_s = now - began + args.every
            else:
                return
        shop.is_sale_on = now - began >= args.sale_after
        due = max(due + 1 / args.rate, now - MAX_BACKLOG_S)
        if due > now:
            time.sleep(due - now)
        shop.get(path)


def main() -> None:
    """Runs the shop until its time is up, or until it is stopped."""
    args = parse_arguments()
    # The database must be removed on SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        cache = connect(args)
        with tempfile.TemporaryDirectory() as directory:
            shop = Shop(Database(Path(directory, "shop.db")), cache)
            print(f"the shop is at {serve(shop, args.port)}", file=sys.stderr)
            send_visitors(shop, args)
    except redis.exceptions.MovedError:
        sys.exit("error: this port is for cluster clients: pass --cluster")
    except CACHE_ERRORS as error:
        sys.exit(f"error: cannot use the cache at {args.addr[0]}:{args.addr[1]}: {error}")
    except (OSError, OverflowError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
