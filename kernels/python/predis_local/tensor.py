"""Rows in a ring as NumPy, torch and cupy take them."""

import ctypes
from types import SimpleNamespace

import numpy as np

from .ring import Lease

DLPACK_CUDA = 2

_capsule_pointer = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object, ctypes.c_char_p)(
    ("PyCapsule_GetPointer", ctypes.pythonapi)
)


class _DLTensorHead(ctypes.Structure):
    _fields_ = [("data", ctypes.c_void_p), ("device_type", ctypes.c_int32), ("device_id", ctypes.c_int32)]


def _interface(lease: Lease, shape: tuple, dtype: np.dtype) -> dict:
    return {"version": 3, "shape": shape, "typestr": dtype.str, "data": (lease.address, False), "strides": None}


def host_array(lease: Lease, shape: tuple, dtype: np.dtype) -> np.ndarray:
    return np.asarray(SimpleNamespace(lease=lease, __array_interface__=_interface(lease, shape, dtype)))


class DeviceTensor:
    """Rows in GPU memory, complete, so that any stream may read them: for torch.from_dlpack or cupy.asarray."""

    def __init__(self, lease: Lease, shape: tuple, dtype: np.dtype):
        self._lease, self.shape, self.dtype = lease, shape, dtype
        self.device = lease.ring.memory.device
        self.__cuda_array_interface__ = _interface(lease, shape, dtype)
        if 0 in shape:
            self.__cuda_array_interface__["data"] = (0, False)

    def __len__(self) -> int:
        return self.shape[0]

    def __repr__(self) -> str:
        return f"DeviceTensor(shape={self.shape}, dtype={self.dtype}, device='cuda:{self.device}')"

    def __dlpack_device__(self) -> tuple:
        return DLPACK_CUDA, self.device

    def __dlpack__(self, *, stream=None, max_version=None, dl_device=None, copy=None):
        if copy or dl_device not in (None, self.__dlpack_device__()):
            raise BufferError("a result is handed over where it lies; numpy.asarray copies it to the host")
        # NumPy makes the capsule and its deleter without reading the memory; only the device is left to correct.
        capsule = host_array(self._lease, self.shape, self.dtype).__dlpack__()
        head = _DLTensorHead.from_address(_capsule_pointer(capsule, b"dltensor"))
        head.device_type, head.device_id = self.__dlpack_device__()
        return capsule

    def __array__(self, dtype=None, copy=None) -> np.ndarray:
        if copy is False:
            raise ValueError("the rows lie on the GPU: an array of them is a copy")
        array = np.empty(self.shape, self.dtype)
        if array.nbytes:
            self._lease.ring.memory.download(self._lease.address, array.ctypes.data, array.nbytes)
        return array if dtype is None else array.astype(dtype, copy=False)
