#!/usr/bin/env python3
"""Checks and times the GPU tier, and prints the tables. Builds nothing, and needs only the two programs.

usage: device.py PREDIS KERNELS [arguments of KERNELS]
"""

import contextlib
import json
import socket
import subprocess
import sys
import tempfile
import time

VALUES = {64: 100_000, 512: 100_000, 4096: 20_000, 65536: 2_000}


@contextlib.contextmanager
def node(predis: str, device: str):
    """A node's address, and a function that has a command answered."""
    ports = [word for port in ("listen", "grpc", "metrics") for word in (f"--{port}", "127.0.0.1:0")]
    with tempfile.TemporaryDirectory() as folder:
        flags = ["--bootstrap", "--data-dir", folder, "--log-format", "json", "--device", device, "--device-memory", "1gb"]
        with subprocess.Popen([predis, "server", *flags, *ports], stderr=subprocess.PIPE, text=True) as server:
            try:
                while '"listening"' not in (line := server.stderr.readline()):
                    if not line.startswith("{"):
                        sys.exit(f"the node has ended: {line}")
                addr = line.split('"resp":"')[1].split('"')[0]

                def call(command: str) -> str:
                    with socket.create_connection(addr.split(":")) as connection:
                        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
                        return connection.makefile().read()

                while not call("GET ready").startswith("$"):
                    time.sleep(0.1)
                yield addr, call
            finally:
                server.kill()


def measure(predis: str, device: str, size: int) -> tuple:
    """The median of a lone GET in microseconds, and GETs and SETs a second under load."""
    with node(predis, device) as (addr, call):

        def bench(*flags: str) -> dict:
            common = ["--addr", addr, "--json", "--seconds", "2", "--keys", str(VALUES[size]), "--value-size", str(size)]
            return json.loads(subprocess.check_output([predis, "bench", *common, "--distribution", "uniform", *flags]))

        value = "0123456789abcdef" * min(size // 16, 1024)
        if value not in call(f"SET check {value}\r\nGET check"):
            sys.exit(f"{device}: a value did not come back")
        gets = bench("--fill", "--ratio", "1:0", "--pipeline", "16")
        lone = bench("--ratio", "1:0", "--connections", "1")
        if device != "host" and f"device_keys:{VALUES[size] + 1}\n" not in call("INFO device"):
            sys.exit("the device does not hold every value")
        return lone["latency_us"]["all"]["p50"], gets["requests_per_second"], bench("--ratio", "0:1", "--pipeline", "16")["requests_per_second"]


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    predis, *kernels = sys.argv[1:]
    if subprocess.call(kernels):
        sys.exit(1)
    print("\nThrough RESP, device / host; 50 connections with 16 ahead.\n")
    print("| value, B | a lone GET, µs | GETs a second | SETs a second |\n|---|---|---|---|")
    for size in VALUES:
        pairs = zip(measure(predis, "cuda:0", size), measure(predis, "host", size))
        print(f"| {size} |", " | ".join(f"{device:,.0f} / {host:,.0f}" for device, host in pairs), "|", flush=True)


main()
