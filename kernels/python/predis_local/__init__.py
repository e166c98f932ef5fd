"""Batches of keys from the Predis node on this machine, as tensors without a copy.

    with predis_local.Client("predis.sock") as cache:
        rows = torch.from_dlpack(cache.lookup(["item:1", "item:7"], shape=128, dtype="float32"))
"""

from .client import Client
from .errors import Error, MissingKeys, RingFull, WrongSize, WrongTable
from .ids import Rows
from .tensor import DeviceTensor

__all__ = ["Client", "DeviceTensor", "Error", "MissingKeys", "RingFull", "Rows", "WrongSize", "WrongTable"]
