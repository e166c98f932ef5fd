"""Stands in for the load balancers and the DNS records between Kubernetes clusters. Each namespace is one cluster."""

import asyncio
import threading
from contextlib import closing, suppress
from functools import partial

from clouds_lab import run
from harness.network import Link

HOSTNAME = "external-dns.alpha.kubernetes.io/hostname"
FIRST_ADDRESS = 200


class LoadBalancers:
    """Gives each Service with ExternalDNS's annotation an address, which delays the traffic from other namespaces."""

    def __init__(self, kubelet, delay_s):
        self.kubelet = kubelet
        self.link = Link(delay_s=delay_s)
        self.addresses = {}
        self.targets = {}
        self.namespaces = {}
        self.connections = set()
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        kubelet.names = partial(self.names, kubelet.names)

    def names(self, cluster_names, pods):
        yield from cluster_names(pods)
        for pod in pods:
            if process := self.kubelet.processes.get(pod["metadata"]["uid"]):
                self.namespaces[process.address] = pod["metadata"]["namespace"]
                self.targets[pod["metadata"]["namespace"], pod["metadata"]["name"]] = process.address
        for service in self.kubelet.api("/services")["items"]:
            if hostname := service["metadata"].get("annotations", {}).get(HOSTNAME):
                if hostname not in self.addresses:
                    self.addresses[hostname] = self.listen(service)
                yield self.addresses[hostname], hostname

    def listen(self, service):
        address = f"10.77.0.{FIRST_ADDRESS + len(self.addresses)}"
        run("ip", "address", "add", f"{address}/24", "dev", "bridge")
        pod = service["metadata"]["namespace"], service["spec"]["selector"]["statefulset.kubernetes.io/pod-name"]
        for port in (entry["port"] for entry in service["spec"]["ports"]):
            starting = asyncio.start_server(partial(self.relay, pod, port), address, port)
            asyncio.run_coroutine_threadsafe(starting, self.loop).result()
        return address

    async def relay(self, pod, port, reader, writer):
        # The event loop holds its tasks only weakly.
        self.connections.add(asyncio.current_task())
        with closing(writer), suppress(OSError, KeyError):
            source = self.namespaces.get(writer.get_extra_info("peername")[0], pod[0])
            link = Link() if source == pod[0] else self.link
            pod_reader, pod_writer = await asyncio.open_connection(self.targets[pod], port)
            await asyncio.gather(link.forward(reader, pod_writer), link.forward(pod_reader, writer), return_exceptions=True)
        self.connections.discard(asyncio.current_task())
