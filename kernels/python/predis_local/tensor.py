"""Rows in a ring as NumPy, torch and cupy take them."""

from collections.abc import Sequence
from types import SimpleNamespace

import numpy as np

from .buffers import DLPACK_CUDA, described_by
from .connection import Reply
from .cuda import LEGACY_STREAM
from .frameworks import reject_capture
from .ring import Lease


def _interface(address: int, shape: tuple, dtype: np.dtype) -> dict:
    return {"version": 3, "shape": shape, "typestr": dtype.str, "data": (address, False), "strides": None}


def host_array(lease: Lease, shape: tuple, dtype: np.dtype, offset: int = 0) -> np.ndarray:
    return np.asarray(SimpleNamespace(lease=lease, __array_interface__=_interface(lease.address + offset, shape, dtype)))


class DeviceTensor:
    """Rows in GPU memory, for torch.from_dlpack or cupy.asarray. They are complete once a library has taken them."""

    def __init__(self, lease: Lease, shape: tuple, dtype: np.dtype, offset: int = 0, replies: Sequence[Reply] = ()):
        self._lease, self.shape, self.dtype = lease, shape, dtype
        self._offset, self._replies = offset, replies
        self.device = lease.ring.memory.device

    def wait(self) -> None:
        """Blocks until the node has written the rows, and raises its error if it has failed."""
        for reply in self._replies:
            reply.result()
        if self._lease.ring.connection.has_ended():
            raise ConnectionError("the connection has ended, and the node has freed this result: look it up again")

    @property
    def __cuda_array_interface__(self) -> dict:
        reject_capture(None)
        self.wait()
        # This protocol does not say which stream will read.
        self._lease.readers.add(self.device, None)
        return _interface(0 if 0 in self.shape else self._lease.address + self._offset, self.shape, self.dtype)

    def __len__(self) -> int:
        return self.shape[0]

    def __repr__(self) -> str:
        return f"DeviceTensor(shape={self.shape}, dtype={self.dtype}, device='cuda:{self.device}')"

    def __dlpack_device__(self) -> tuple:
        return DLPACK_CUDA, self.device

    def __dlpack__(self, *, stream=None, max_version=None, dl_device=None, copy=None):
        if copy or dl_device not in (None, self.__dlpack_device__()):
            raise BufferError("a result is handed over where it lies; numpy.asarray copies it to the host")
        # DLPack uses -1 for an unknown stream.
        reject_capture(None if stream == -1 else stream)
        self.wait()
        self._lease.readers.add(self.device, LEGACY_STREAM if stream is None else stream)
        # NumPy makes the capsule and its deleter without reading the memory; only the device is left to correct.
        capsule = host_array(self._lease, self.shape, self.dtype, self._offset).__dlpack__()
        head = described_by(capsule)
        head.device_type, head.device_id = self.__dlpack_device__()
        return capsule

    def __array__(self, dtype=None, copy=None) -> np.ndarray:
        if copy is False:
            raise ValueError("the rows lie on the GPU: an array of them is a copy")
        self.wait()
        array = np.empty(self.shape, self.dtype)
        if array.nbytes:
            self._lease.ring.memory.download(self._lease.address + self._offset, array.ctypes.data, array.nbytes)
        return array if dtype is None else array.astype(dtype, copy=False)
