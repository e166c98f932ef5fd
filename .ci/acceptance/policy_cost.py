"""What `learned` costs: a node's processor time beside one under `s3fifo`, in turns.

usage: policy_cost.py PREDIS [--base-port 23701] [--rounds 7]

Each node has 128 MiB and a core; `predis bench` has the other, with 16 requests ahead. GETs find their key. SETs are of new
keys, so each evicts one. Figures are medians of the rounds; differences are those within a round.
"""

import argparse
import os
import statistics
import subprocess

import lab
from cost import on, processor_s

# The keys that are drawn from, GETs to SETs, and the requests of a round.
CASES = {"GET": (500_000, "1:0", 2_000_000), "SET and eviction": (1_000_000_000, "0:1", 1_200_000)}


def drive(predis: str, node: lab.Server, case: str, seed: int) -> float:
    """Returns the nanoseconds that the node took for each request."""
    keys, ratio, requests = CASES[case]
    words = [
        predis, "bench", "--addr", f"127.0.0.1:{node.resp}", "--connections", 8, "--pipeline", 16, "--value-size", 64,
        "--distribution", "uniform", "--keys", keys, "--ratio", ratio, "--requests", requests, "--warmup", 0, "--seed", seed,
        *(["--fill"] if (case, seed) == ("GET", 0) else []),
    ]
    before = processor_s(node)
    subprocess.run([str(word) for word in words], capture_output=True, check=True, preexec_fn=on(1))
    return (processor_s(node) - before) * 1e9 / requests


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--base-port", type=int, default=23701)
    parser.add_argument("--rounds", type=int, default=7)
    args = parser.parse_args()
    os.sched_setaffinity(0, {0})
    with lab.workplace("policy-cost") as folder, lab.running([]) as nodes:
        for number, policy in enumerate(("s3fifo", "learned"), 1):
            founding = ["--bootstrap", "--copies", "1", "--policy", policy]
            nodes.append(lab.Server(args.predis, number, args.base_port, folder, founding, ["--memory", "128mb"]))
            nodes[-1].start()
            lab.until("the node is ready", 30, nodes[-1].ready)
        for case in CASES:
            # The first round fills the node.
            rounds = [[drive(args.predis, node, case, seed) for node in nodes] for seed in range(args.rounds + 1)][1:]
            plain = statistics.median(plain for plain, _ in rounds)
            more = sorted(learned - plain for plain, learned in rounds)
            print(f"{case}: s3fifo {plain:.0f} ns, learned {statistics.median(more):+.0f} ns ({more[0]:+.0f} to {more[-1]:+.0f})")


if __name__ == "__main__":
    main()
