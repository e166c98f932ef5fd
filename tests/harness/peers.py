"""Runs Redis or Valkey, for tests that compare Predis with it."""

import redis

from .tools import require_program
from .waiting import wait_until


class Peer:
    """A running server that saves nothing. The test is skipped if neither program is installed."""

    def __init__(self, lab, *flags, programs=("redis-server", "valkey-server")):
        program = require_program(*programs)
        self.port = lab.port()
        self.process = lab.spawn(f"peer-{self.port}", program, "--bind", "127.0.0.1", "--port", self.port, "--save", "", *flags)
        self.client = self.connect()
        wait_until(self.client.ping, "the peer has started")

    def connect(self, **options):
        return redis.Redis("127.0.0.1", self.port, decode_responses=True, **options)
