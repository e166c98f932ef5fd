"""A real memory limit for a node, as a container has."""

import uuid
from pathlib import Path

import pytest

MOUNT = Path("/sys/fs/cgroup")


def parent_group():
    """Returns a group whose children have the memory controller, or None."""
    groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in groups:
        # A container may see its own group at the root, whatever the path says.
        own = MOUNT / "memory" / groups["memory"].lstrip("/")
        return own if own.exists() else MOUNT / "memory"
    # In version 2, only the root can have both processes and children with controllers, so a sibling usually has to do.
    own = MOUNT / groups.get("", "").lstrip("/")
    controls = (group / "cgroup.subtree_control" for group in (own, own.parent))
    return next((path.parent for path in controls if path.exists() and "memory" in path.read_text().split()), None)


class MemoryGroup:
    """A cgroup of version 1 or 2 without swap. Create it before its node, so that `cleanup` ends the node first."""

    def __init__(self, cleanup, limit_mib):
        parent = parent_group()
        if parent is None:
            pytest.skip("needs a cgroup whose children may use the memory controller")
        self.path = parent / f"predis-test-{uuid.uuid4().hex}"
        try:
            self.path.mkdir()
        except OSError as error:
            pytest.skip(f"needs the right to create a cgroup: {error}")
        cleanup.callback(self.path.rmdir)
        is_v2 = (self.path / "memory.max").exists()
        self.limit = self.path / ("memory.max" if is_v2 else "memory.limit_in_bytes")
        self.set_limit(limit_mib)
        swap = self.path / ("memory.swap.max" if is_v2 else "memory.swappiness")
        if swap.exists():
            swap.write_text("0")
        self.events = self.path / ("memory.events" if is_v2 else "memory.oom_control")
        self.launcher = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', self.path / "cgroup.procs"]

    def set_limit(self, limit_mib):
        self.limit.write_text(str(limit_mib << 20))

    def oom_kills(self):
        return int(dict(line.split() for line in self.events.read_text().splitlines())["oom_kill"])
