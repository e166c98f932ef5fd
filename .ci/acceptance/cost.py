"""What replication costs: throughput and the servers' processor time, without copies, with async and with quorum.

usage: cost.py PREDIS [--apart] [--base-port 23101] [--nodes 2] [--rounds 5] [--seconds 3] [--depths 1,16]
               [--partitions 256] [--ratios 0:1] [--kinds one,async,quorum] [--old PREDIS] [--json]

Clusters of the same size are up at the same time: one copy; two copies under async; two under quorum. In each round
each is driven once by `predis bench` at each depth, in an order that turns from round to round, while the others idle;
so whatever else the machine does falls on all. Throughput is the median of the rounds, the ratios those within a round,
and their median; processor time is per operation: of the first node, and of all others.

With --apart the first node is the primary of everything and has a processor of its own; the other nodes and the client
share another one. What its own processor time grows by is what replication takes of a primary, whatever the client and
the replicas can do on theirs: "of one copy" is to be read by that column then, "primary's share".

With --old there is a cluster of each kind of that program too, for a comparison within the same rounds.
"""

import argparse
import json
import os
import pathlib
import statistics
import subprocess

import lab

KINDS = {
    "one": ("--copies", "1"),
    "async": ("--copies", "2", "--ack", "async"),
    "quorum": ("--copies", "2", "--ack", "quorum"),
}
TICKS = os.sysconf("SC_CLK_TCK")


def processor_s(node):
    """User and system time of all threads there are and were."""
    fields = pathlib.Path(f"/proc/{node.child.pid}/stat").read_text(encoding="ascii").rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


def on(processor):
    """What a child does to stay on a processor; `None` leaves it where it likes."""
    return None if processor is None else lambda: os.sched_setaffinity(0, {processor})


def drive(args, nodes, case, seed):
    """One run of `predis bench`: operations a second, microseconds of the first node and of the others for each, p99."""
    depth, ratio = case
    before = [processor_s(node) for node in nodes]
    command = [
        args.predis, "bench", "--addr", f"127.0.0.1:{nodes[0].resp}", "--cluster", "--json", "--connections", args.connections,
        "--pipeline", depth, "--seconds", args.seconds, "--ratio", ratio, "--value-size", 64, "--seed", seed,
    ]
    done = subprocess.run(
        [str(word) for word in command], capture_output=True, timeout=args.seconds + 60, check=False,
        preexec_fn=on(1 if args.apart else None),
    )
    if done.returncode != 0:
        raise lab.Failed(f"bench: {done.stderr.decode()}")
    said = json.loads(done.stdout)
    if said["failed"]:
        raise lab.Failed(f"bench: {said['failed']} failed: {said['errors']}")
    first, *others = ((processor_s(node) - was) * 1e6 / said["requests"] for node, was in zip(nodes, before, strict=True))
    return said["requests_per_second"], first, sum(others), said["latency_us"]["all"]["p99"]


def measure(args, clusters):
    """(cluster, case) -> its rounds."""
    cases = [(depth, ratio) for ratio in args.ratios for depth in args.depths]
    found = {(name, case): [] for case in cases for name in clusters}
    for number in range(args.rounds + 1):
        for case in cases:
            names = list(clusters)
            turn = number % len(names)
            for name in names[turn:] + names[:turn]:
                result = drive(args, clusters[name], case, number + 1)
                # The first round warms up.
                if number:
                    found[name, case].append(result)
    return found


def table(found):
    """A row each."""
    rows = []
    for (name, (depth, ratio)), rounds in found.items():
        program, kind = name
        row = {"program": program, "copies": kind, "ratio": ratio, "depth": depth}
        columns = (statistics.median(column) for column in zip(*rounds, strict=True))
        row["ops_per_second"], row["primary_us_per_op"], row["others_us_per_op"], row["p99_us"] = columns
        for other in ("one", "async"):
            against = found.get(((program, other), (depth, ratio)))
            pairs = list(zip(rounds, against, strict=True)) if against else []
            row[f"of {other}"] = statistics.median(mine[0] / its[0] for mine, its in pairs) if pairs else None
            # What is left of the throughput of a primary that has nothing else to wait for.
            row[f"share of {other}"] = statistics.median(its[1] / mine[1] for mine, its in pairs) if pairs else None
        rows.append(row)
    return rows


def settled(args, nodes):
    """Waits until the first node is the primary of everything, and every copy there is to be is in sync."""
    def look():
        now = lab.status(args.predis, nodes[0].grpc)
        first = next(node for node in now["nodes"] if node["name"] == "node-1")
        whole = all(len(part["in_sync"]) == now["copies"] for part in now["partitions"])
        return whole and first["primaries"] >= now["partition_count"] - 1

    lab.until("the first node is the primary of everything", 60, look, 0.2)


def begin(args, folder):
    """The clusters by program and kind, not started."""
    programs = {"new": args.predis} | ({"old": args.old} if args.old else {})
    clusters = {}
    for program, path in programs.items():
        for kind in args.kinds:
            place = folder / f"{program}-{kind}"
            place.mkdir()
            port = args.base_port + args.stride * len(clusters)
            nodes = lab.servers(path, port, place, args.nodes)
            nodes[0].more += [*KINDS[kind], "--partitions", str(args.partitions)]
            if args.apart:
                for node in nodes:
                    node.more += ["--weight", "1" if node.number > 1 else "10000"]
                    node.before_exec = on(min(node.number, 2) - 1)
            clusters[program, kind] = nodes
    return clusters


def arguments():
    """What the command line says."""
    parser = argparse.ArgumentParser()
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--apart", action="store_true")
    parser.add_argument("--old", type=lab.binary)
    parser.add_argument("--base-port", type=int, default=23101)
    parser.add_argument("--nodes", type=int, default=2)
    parser.add_argument("--partitions", type=int, default=256)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--connections", type=int, default=8, help="to each node")
    parser.add_argument("--depths", type=lambda text: [int(word) for word in text.split(",")], default=[1, 16])
    parser.add_argument("--ratios", type=lambda text: text.split(","), default=["0:1"], help="GETs to SETs")
    parser.add_argument("--kinds", type=lambda text: text.split(","), default=list(KINDS))
    parser.add_argument("--json", action="store_true")
    args = parser.parse_args()
    # Each takes four ports a node, 100 apart.
    args.stride = args.nodes
    return args


def main():
    """Starts the clusters, measures, prints."""
    args = arguments()
    with lab.workplace("cost") as folder:
        clusters = begin(args, folder)
        with lab.running([node for nodes in clusters.values() for node in nodes]):
            for nodes in clusters.values():
                for node in nodes:
                    node.start()
                if args.apart:
                    settled(args, nodes)
                else:
                    lab.await_cluster(args.predis, nodes)
            rows = table(measure(args, clusters))
    if args.json:
        print(json.dumps({"nodes": args.nodes, "rounds": args.rounds, "apart": args.apart, "rows": rows}))
        return
    columns = ["ops/s", "of one copy", "of async", "primary us/op", "others us/op", "primary's share", "p99 us"]
    print(f"| program | copies | GET:SET | depth | {' | '.join(columns)} |\n|---|---|---|{'---:|' * (len(columns) + 1)}")
    for row in rows:
        ratio = lambda name: "" if row[name] is None else f"{row[name]:.3f}"
        print(f"| {row['program']} | {row['copies']} | {row['ratio']} | {row['depth']} | {row['ops_per_second']:.0f} "
              f"| {ratio('of one')} | {ratio('of async')} | {row['primary_us_per_op']:.2f} | {row['others_us_per_op']:.2f} "
              f"| {ratio('share of one')} | {row['p99_us']:.0f} |")


if __name__ == "__main__":
    main()
