"""Measures vector search on real sentences: HNSW beside Redis's VSIM, and FLAT beside the exact index of FAISS.

usage: PYTHONPATH=tests:.ci/acceptance python benches/vector_search.py PREDIS TRANSLATION [--cache FILE]

TRANSLATION is Debian's unpacked `Translation-en`, which has the descriptions of all packages. The script needs Redis 8's
`redis-server` on the PATH, and the packages pytest, redis, hiredis, faiss-cpu, onnxruntime, tokenizers 0.23 and huggingface-hub.
"""

import argparse
import random
import re
import socket
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any

import faiss  # type: ignore[import-not-found]
import hiredis  # type: ignore[import-not-found]
import numpy as np
from numpy.typing import NDArray

from harness import Lab  # type: ignore[import-not-found]
from harness.peers import Peer  # type: ignore[import-not-found]

DOCUMENTS = 100_000
REPLACED = DOCUMENTS // 2
QUERIES = 1000
FLAT_QUERIES = 100
NEIGHBOURS = 10
BREADTHS = (10, 20, 30, 50, 100)
DEFAULT_BREADTH = 50
ROUNDS = 3
BATCH = 100

Vectors = NDArray[np.float32]
Command = tuple[str | int | bytes, ...]


def read_sentences(translation: Path) -> list[str]:
    """Returns the shortest distinct sentences of at least four words, because those are quickest to embed."""
    sentences = set()
    for summary, body in re.findall(r"^Description-en: (.*)\n((?: .*\n)*)", translation.read_text(), re.MULTILINE):
        for sentence in [summary, *re.split(r"\.\s", body)]:
            if len(words := sentence.lower().split()) >= 4:
                sentences.add(" ".join(words))
    return sorted(sorted(sentences), key=len)[: DOCUMENTS + REPLACED + QUERIES]


def load_vectors(translation: Path, cache: Path) -> Vectors:
    """Returns the embeddings in a random order."""
    if not cache.exists():
        from search.programs.minilm import embed_all, tokenizer  # type: ignore[import-not-found]

        # A batch of equal lengths needs no padding.
        sentences = sorted(read_sentences(translation), key=lambda sentence: len(tokenizer.encode(sentence)))
        batches = []
        for start in range(0, len(sentences), BATCH):
            print(f"embedding {start} of {len(sentences)} sentences", end="\r", file=sys.stderr)
            batches.append(embed_all(sentences[start : start + BATCH]))
        np.save(cache, np.concatenate(batches))
    vectors: Vectors = np.load(cache)
    return vectors[random.Random(1).sample(range(len(vectors)), len(vectors))]


class Target(ABC):
    """A server under test. Requests go over a plain socket, so that the client takes little of the time."""

    name: str

    def __init__(self, server: Any) -> None:
        self.server = server
        self.socket = socket.create_connection(("127.0.0.1", server.port))
        self.reader = hiredis.Reader()

    def call(self, *commands: Command) -> Any:
        """Sends commands together, and returns the last reply."""
        self.socket.sendall(b"".join(map(hiredis.pack_command, commands)))
        for _ in commands:
            while (reply := self.reader.gets()) is False:
                self.reader.feed(self.socket.recv(1 << 16) or sys.exit(f"{self.name} has closed the connection"))
            if isinstance(reply, Exception):
                raise reply
        return reply

    def cpu_seconds(self) -> float:
        """Returns the CPU time that the server has used."""
        cpu = self.server.client.info("cpu")
        return float(cpu["used_cpu_sys"] + cpu["used_cpu_user"])

    @abstractmethod
    def write(self, vectors: Vectors, added: range, removed: range) -> None:
        """Changes documents, and returns once the graph has them."""

    @abstractmethod
    def nearest(self, query: bytes, breadth: int) -> list[bytes]:
        """Returns the numbers of the nearest documents."""


class Predis(Target):
    """FT.SEARCH on hashes."""

    name = "Predis"

    def create(self, algorithm: str) -> None:
        """Creates the index with default parameters."""
        self.call(tuple(f"FT.CREATE i SCHEMA v VECTOR {algorithm} 6 TYPE FLOAT32 DIM 384 DISTANCE_METRIC COSINE".split()))

    def write(self, vectors: Vectors, added: range, removed: range) -> None:
        """Polls FT.INFO, because vectors are linked in the background."""
        self.call(*(("DEL", at) for at in removed), *(("HSET", at, "v", vectors[at].tobytes()) for at in added))
        while self.is_busy():
            time.sleep(0.02)

    def is_busy(self) -> bool:
        """Returns true while the index has work in the background."""
        info = self.server.client.ft("i").info()
        return any(info[field] for field in ("indexing", "unlinked_vectors", "retired_vectors"))

    def nearest(self, query: bytes, breadth: int) -> list[bytes]:
        """Sends FT.SEARCH."""
        text = f"*=>[KNN {NEIGHBOURS} @v $v EF_RUNTIME {breadth}]"
        return list(self.call(("FT.SEARCH", "i", text, "NOCONTENT", "PARAMS", 2, "v", query, "DIALECT", 2))[1:])


class Redis(Target):
    """A vector set with default parameters, which quantizes to 8 bits."""

    name = "Redis VSIM"

    def write(self, vectors: Vectors, added: range, removed: range) -> None:
        """Sends VREM and VADD."""
        self.call(*(("VREM", "i", at) for at in removed), *(("VADD", "i", "FP32", vectors[at].tobytes(), at) for at in added))

    def nearest(self, query: bytes, breadth: int) -> list[bytes]:
        """Sends VSIM."""
        return list(self.call(("VSIM", "i", "FP32", query, "COUNT", NEIGHBOURS, "EF", breadth)))


def measure(target: Target, queries: Vectors, breadth: int) -> tuple[float, list[list[bytes]]]:
    """Returns the seconds for each query, and the results."""
    began = time.perf_counter()
    results = [target.nearest(query.tobytes(), breadth) for query in queries]
    return (time.perf_counter() - began) / len(queries), results


def recall(results: list[list[bytes]], vectors: Vectors, stored: range) -> float:
    """Returns the share of results that are as near as the true tenth neighbour. The queries may have been repeated."""
    queries = vectors[-QUERIES:]
    similarities, _ = faiss.knn(queries, vectors[stored.start : stored.stop], NEIGHBOURS, faiss.METRIC_INNER_PRODUCT)
    asked = np.arange(len(results)) % QUERIES
    found = np.einsum("qnd,qd->qn", vectors[np.array(results).astype(int)], queries[asked])
    return float(np.mean(found >= similarities[asked, -1:] - 1e-6))


def compare_graphs(phase: str, targets: list[Target], vectors: Vectors, stored: range) -> None:
    """Prints the best of several alternating rounds."""
    queries = vectors[-QUERIES:]
    for breadth in BREADTHS:
        rounds = [[measure(target, queries, breadth) for target in targets] for _ in range(ROUNDS)]
        cells = []
        for seconds, results in map(min, zip(*rounds, strict=True)):
            cells.append(f"{recall(results, vectors, stored):.3f} | {1 / seconds:.0f}")
        print(f"| {phase} | {breadth} | {' | '.join(cells)} |", flush=True)


def report_searches(phase: str, predis: Predis, vectors: Vectors, stored: range) -> None:
    """Repeats the queries until the index is idle, and prints their latency and recall."""
    seconds: list[float] = []
    results: list[list[bytes]] = []
    while not results or predis.is_busy():
        for query in vectors[-QUERIES:]:
            began = time.perf_counter()
            results.append(predis.nearest(query.tobytes(), DEFAULT_BREADTH))
            seconds.append(time.perf_counter() - began)
    median, p99, longest = 1e3 * np.percentile(seconds, [50, 99, 100])
    print(f"| {phase} | {sum(seconds):.1f} | {median:.2f} | {p99:.2f} | {longest:.0f} | {recall(results, vectors, stored):.3f} |")


def measure_expiry(predis: Predis, vectors: Vectors, stored: range) -> None:
    """Lets half of the documents expire in the same millisecond."""
    print("\n| Searches | seconds | median, ms | p99 | longest | recall |\n|---|---:|---:|---:|---:|---:|")
    report_searches("before the expiry", predis, vectors, stored)
    half = len(stored) // 2
    moment = time.time() + 3
    for start in stored[:half:BATCH]:
        predis.call(*(("PEXPIREAT", at, int(1000 * moment)) for at in range(start, start + BATCH)))
    time.sleep(moment - time.time() + 0.002)
    report_searches("during the repair", predis, vectors, stored[half:])
    report_searches("after it", predis, vectors, stored[half:])


def compare_scans(predis: Predis, vectors: Vectors, stored: range) -> None:
    """Prints the time of an exact search, which for Predis includes the round trip."""
    predis.call(("FT.DROPINDEX", "i"), *(("HSET", at, "v", vectors[at].tobytes()) for at in stored[: len(stored) // 2]))
    predis.create("FLAT")
    exact = faiss.IndexFlatIP(vectors.shape[1])
    exact.add(vectors[stored.start : stored.stop])
    queries = vectors[-FLAT_QUERIES:]
    ours = theirs = float("inf")
    for _ in range(ROUNDS):
        ours = min(ours, measure(predis, queries, 1)[0])
        began = time.perf_counter()
        for query in queries:
            exact.search(query[None], NEIGHBOURS)
        theirs = min(theirs, (time.perf_counter() - began) / len(queries))
    print(f"\nFLAT: {1e3 * ours:.1f} ms, FAISS {faiss.__version__}: {1e3 * theirs:.1f} ms ({ours / theirs:.2f})")


def write_all(target: Target, vectors: Vectors, added: range) -> None:
    """Adds documents. Beyond the first `DOCUMENTS`, each replaces the oldest one."""
    began = time.perf_counter()
    began_cpu = target.cpu_seconds()
    step = 5000
    for start in added[::step]:
        removed = range(max(start - DOCUMENTS, 0), start + step - DOCUMENTS)
        target.write(vectors, range(start, start + step), removed)
    memory = target.server.client.info("memory")
    sizes = f"used_memory {memory['used_memory'] >> 20} MiB, resident {memory['used_memory_rss'] >> 20} MiB"
    times = f"{time.perf_counter() - began:.0f} s, with {target.cpu_seconds() - began_cpu:.0f} s of CPU"
    print(f"{target.name}: {len(added)} vectors in {times}; {sizes}", file=sys.stderr)


def main() -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("predis", type=Path)
    parser.add_argument("translation", type=Path)
    parser.add_argument("--cache", type=Path, default=Path("target/sentences.npy"), help="where the embeddings are kept")
    args = parser.parse_args()
    vectors = load_vectors(args.translation, args.cache)
    faiss.omp_set_num_threads(1)
    with tempfile.TemporaryDirectory() as directory, (lab := Lab(args.predis.resolve(), Path(directory))).cleanup:
        predis = Predis(lab.standalone("--save", ""))
        predis.create("HNSW")
        targets = [predis, Redis(Peer(lab))]
        print("| Documents | EF | Predis: recall | queries/s | Redis VSIM: recall | queries/s |\n|---|---:|---:|---:|---:|---:|")
        for phase, added in [("new", range(DOCUMENTS)), ("half replaced", range(DOCUMENTS, DOCUMENTS + REPLACED))]:
            for target in targets:
                write_all(target, vectors, added)
            compare_graphs(phase, targets, vectors, range(added.stop - DOCUMENTS, added.stop))
        stored = range(REPLACED, DOCUMENTS + REPLACED)
        measure_expiry(predis, vectors, stored)
        compare_scans(predis, vectors, stored)


if __name__ == "__main__":
    main()
