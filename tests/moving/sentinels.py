"""Runs Redis's Sentinels."""

import redis

from harness import wait_until

from .peers import tool


class Sentinels:
    """Three Sentinels that monitor the primary at `port` as `mymaster`. `tls` has the options of their clients."""

    def __init__(self, lab, flavor, port, *lines, tls=None, password=None):
        lines = [*lines, f"requirepass {password}"] if password else lines
        self.ports = [lab.port() for _ in range(3)]
        self.processes = []
        for own in self.ports:
            listening = ["port 0", f"tls-port {own}"] if tls else [f"port {own}"]
            timing = ["sentinel down-after-milliseconds mymaster 2000", "sentinel failover-timeout mymaster 10000"]
            path = lab.directory / f"sentinel-{own}.conf"
            path.write_text(
                "\n".join(["bind 127.0.0.1", *listening, f"sentinel monitor mymaster 127.0.0.1 {port} 2", *timing, *lines])
            )
            self.processes.append(lab.spawn(f"sentinel-{own}", tool(flavor, "server"), path, "--sentinel"))
        self.clients = [
            redis.Redis("127.0.0.1", own, decode_responses=True, password=password, **tls or {}) for own in self.ports
        ]
        for client in self.clients:
            wait_until(lambda client=client: len(client.sentinel_sentinels("mymaster")) == 2, "the Sentinels know each other")

    def wait_for_replicas(self, *ports):
        def knows_all(client):
            replicas = client.sentinel_slaves("mymaster")
            return set(ports) <= {one["port"] for one in replicas if one["master-link-status"] == "ok" and not one["is_sdown"]}

        wait_until(lambda: all(map(knows_all, self.clients)), "the Sentinels monitor the replicas")

    def stop(self):
        for process in self.processes:
            process.terminate()
            process.wait()
