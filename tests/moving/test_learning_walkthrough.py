"""Follows docs/start/learning.md with the commands of that page. Under `-s`, it prints the page's output."""

import itertools
import os
import random
import re
import shlex
import shutil
import subprocess
import threading
import time
from pathlib import Path

import pytest
import redis

from harness import wait_until
from harness.browser import check_appearance, visit
from harness.ops import Api
from harness.peers import Peer
from harness.tools import require_program

PAGE = Path(__file__).parents[2] / "docs/start/learning.md"

PAGES = 100_000
HTML = "p" * 30_000
THREADS = 48
# The mean time that a page takes to render, in seconds, and the share of the pages that take it.
COSTS_S = {0.02: 0.8, 0.15: 0.15, 0.4: 0.05}
THINK_S = 0.04


class Shop:
    """Serves pages through the cache at `port`. Their popularity follows Zipf's law, and a miss waits for its page's cost."""

    def __init__(self, port):
        self.port = port
        self.done = threading.Event()
        self.weights = list(itertools.accumulate(1 / rank**0.8 for rank in range(1, PAGES + 1)))
        self.costs_s = random.Random(1).choices(list(COSTS_S), list(COSTS_S.values()), k=PAGES)
        self.origin_times_s = []
        self.threads = [threading.Thread(target=self.serve, args=(random.Random(seed),)) for seed in range(THREADS)]
        for thread in self.threads:
            thread.start()

    def close(self):
        self.done.set()
        for thread in self.threads:
            thread.join()

    def serve(self, chance):
        clients = {}
        while not self.done.wait(THINK_S):
            port = self.port
            if port not in clients:
                clients[port] = redis.Redis("127.0.0.1", port)
            (page,) = chance.choices(range(PAGES), cum_weights=self.weights)
            cost_s = 0
            if clients[port].get(f"page:{page}") is None:
                cost_s = self.costs_s[page] * chance.lognormvariate(0, 0.3)
                time.sleep(cost_s)
                clients[port].set(f"page:{page}", HTML, ex=3600)
            self.origin_times_s.append(cost_s)

    def mean_origin_time_s(self, first_request):
        times_s = self.origin_times_s[first_request:]
        return sum(times_s) / len(times_s)


def commands(ports):
    """Returns the words of the page's commands, with other ports."""
    lines = re.findall(r"^\$ (.*)", PAGE.read_text().replace("\\\n", ""), re.MULTILINE)
    return iter([shlex.split(re.sub(r"\b(6379|6380|8889)\b", lambda port: str(ports[port[0]]), line)) for line in lines])


@pytest.mark.slow
@pytest.mark.exclusive
@pytest.mark.timeout(1800)
def test_the_page_leads_from_a_redis_to_a_promoted_model_and_its_savings(lab, browser, request):
    peer = Peer(lab, "--maxmemory", "256mb", "--maxmemory-policy", "allkeys-lru")
    ports = {"6379": peer.port, "6380": lab.port(), "8889": lab.port()}
    programs = {"predis": lab.binary, "redis-cli": require_program("redis-cli")}
    page = commands(ports)

    def run(words):
        command = [programs.get(words[0], words[0]), *words[1:]]
        output = subprocess.run(command, cwd=lab.directory, stdout=subprocess.PIPE, text=True, check=True).stdout
        print("$", *words, f"\n{output}")
        return output

    shop = Shop(peer.port)
    # This runs before the lab kills the servers.
    request.addfinalizer(shop.close)
    wait_until(lambda: peer.client.info("stats")["evicted_keys"], "Redis is full", 180)
    first_request = len(shop.origin_times_s)
    estimated = int(re.search(r"At 256.00 MiB, Predis would save (\d+)% of the origin time", run(next(page)))[1]) / 100
    on_redis_s = shop.mean_origin_time_s(first_request)
    if directory := os.environ.get("PICTURES"):
        shutil.copy(lab.directory / "estimate.svg", directory)

    run(next(page))
    lab.spawn("predis", lab.binary, *next(page)[1:])
    client = redis.Redis("127.0.0.1", ports["6380"], decode_responses=True)
    wait_until(lambda: client.role()[3] == "connected", "Predis follows Redis", 120)
    assert "connected" in run(next(page))
    assert run(next(page)) == "OK\n"
    shop.port = ports["6380"]
    moved_at = time.monotonic()

    wait_until(lambda: client.info("learning")["model_production"] != "none", "a model has been promoted", 900, 1)
    print(f"promoted {time.monotonic() - moved_at:.0f} s after the move")
    assert re.search(r"model_production:[0-9a-f]{12}", run(next(page)))
    assert next(page, None) is None

    first_request = len(shop.origin_times_s)
    wait_until(lambda: len(shop.origin_times_s) > first_request + 100_000, "the model has been in use", 400)
    saved = 1 - shop.mean_origin_time_s(first_request) / on_redis_s
    print(f"the application saves {saved:.1%} of its origin time", (lab.directory / "predis.log").read_text(), sep="\n")
    assert saved > estimated / 2

    console = Api(ports["8889"])
    origin_time = console.json("/api/savings", baseline="lru")["origin_time"]
    print(origin_time)
    assert origin_time["spent_s"] < origin_time["baseline_spent_s"]
    for path in ("learning", "savings"):
        visit(browser, f"http://127.0.0.1:{console.port}/{path}")
        check_appearance(browser, f"walkthrough-{path}")
