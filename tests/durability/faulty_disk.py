"""A preloaded library records a node's syncs, so that a test can simulate a power cut, and makes them fail on demand."""

import os
import re
import struct

from harness.tools import require_program
from outside_clock import preload
from outside_disk import DISK


class FaultyDisk:
    """Create it before the node's first start."""

    def __init__(self, node):
        require_program("gcc", "cc")
        library = preload(node.log_path.parent, node.name, DISK)
        assert library, "the library does not compile"
        self.directory = node.data_dir
        self.record = node.log_path.with_suffix(".record")
        self.fault = node.log_path.with_suffix(".fault")
        self.fault.write_bytes(bytes(8))
        node.launcher = [
            "env",
            f"LD_PRELOAD={library}",
            f"DISK_FAULT={self.fault}",
            f"DISK_RECORD={self.record}",
            f"DISK_DATA={self.directory}",
            "DISK_PART=/append-log/",
        ]

    def set_sync_error(self, error):
        """Makes the log's syncs fail with this errno, or succeed with 0."""
        # The node has mapped the file, so it must not be truncated.
        with self.fault.open("r+b") as file:
            file.write(struct.pack("ii", 0, error))

    def lose_unsynced_writes(self):
        synced = {}
        for kind, inode, size in re.findall(r"^(synced|up-to) (\d+) (\d+)$", self.record.read_text(), re.MULTILINE):
            earlier = synced.get(int(inode), 0) if kind == "up-to" else 0
            synced[int(inode)] = max(int(size), earlier)
        for path in self.directory.rglob("*"):
            size = synced.get(path.stat().st_ino, 0)
            if path.is_file() and size < path.stat().st_size:
                os.truncate(path, size)
