"""An embedding table, filled by an ordinary Redis client and read in batches: embeddings.py UNIXSOCKET"""

import argparse
import time

import numpy as np
import predis_local
import redis

ITEMS, WIDTH, BATCH, BATCHES = 20_000, 128, 4096, 20

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("unixsocket")
path = parser.parse_args().unixsocket
rng = np.random.default_rng(1)
table = rng.standard_normal((ITEMS, WIDTH), np.float32)
keys = np.array([f"example:item:{item}" for item in range(ITEMS)], "S")

with predis_local.Client(path) as cache:
    writes = redis.Redis(unix_socket_path=path).pipeline(transaction=False)
    for key, row in zip(keys, table):
        writes.set(bytes(key), row.tobytes(), ex=600)
    writes.execute()

    seconds = 0.0
    for items in rng.integers(ITEMS, size=(BATCHES, BATCH)):
        begun = time.perf_counter()
        rows = cache.lookup(keys[items], WIDTH, np.float32)
        seconds += time.perf_counter() - begun
        # A model takes them where they lie, by torch.from_dlpack(rows).
        assert np.array_equal(rows, table[items])
    print(f"{BATCHES} batches of {rows.shape} on {cache.device}, all right: {BATCHES * BATCH / seconds:,.0f} rows a second")
