"""What the tests share: nodes as real processes, small disks, and helpers for keys and for waiting."""

from .disks import SmallDisk
from .keys import fill, missing_keys
from .nodes import Cluster, Lab, Node
from .waiting import wait_until

__all__ = ["Cluster", "Lab", "Node", "SmallDisk", "fill", "missing_keys", "wait_until"]
