"""What the tests share: nodes as real processes, small disks, and helpers for keys and for waiting."""

from .disks import SmallDisk
from .keys import fill, missing_keys
from .nodes import Cluster, Lab, Node, cpu_time_ns
from .waiting import assert_stays, wait_until

__all__ = ["Cluster", "Lab", "Node", "SmallDisk", "assert_stays", "cpu_time_ns", "fill", "missing_keys", "wait_until"]
