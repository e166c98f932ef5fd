"""Runs `predis ctl import` against a live source."""

from harness.nodes import Process, address


class LiveImport(Process):
    def __init__(self, lab, node, *words):
        super().__init__(lab, f"import-{lab.port()}", ["ctl", "--addr", address(node.grpc_port), "import", *words])
        self.spawn()

    def wait_copied(self):
        return self.wait_logged("stop its writers")

    def finish(self):
        self.stop()
        return self.log()

    def failure(self):
        assert self.wait_exit() != 0
        return self.log().splitlines()[-1]
