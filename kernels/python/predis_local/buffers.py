"""Reads the address and layout of a caller's array: a NumPy array, a bytes-like object, or any tensor that has DLPack."""

from __future__ import annotations

import ctypes
import math
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

if TYPE_CHECKING:
    from .copies import Copies

DLPACK_CUDA = 2
_HOST_DEVICE_TYPES = (1, 3)  # Ordinary and pinned host memory.
_CUDA_DEVICE_TYPES = (DLPACK_CUDA, 13)  # Device and managed memory.

# NumPy's kind for each DLPack type code. Other types, such as bfloat16, are read as raw bytes.
_KINDS = {0: "i", 1: "u", 2: "f", 5: "c", 6: "b"}

_capsule_pointer = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.py_object, ctypes.c_char_p)(
    ("PyCapsule_GetPointer", ctypes.pythonapi)
)


class DLTensor(ctypes.Structure):
    """The description of a tensor in a DLPack capsule."""

    _fields_ = [
        ("data", ctypes.c_void_p),
        ("device_type", ctypes.c_int32),
        ("device_id", ctypes.c_int32),
        ("ndim", ctypes.c_int32),
        ("type_code", ctypes.c_uint8),
        ("bits", ctypes.c_uint8),
        ("lanes", ctypes.c_uint16),
        ("shape", ctypes.POINTER(ctypes.c_int64)),
        ("strides", ctypes.POINTER(ctypes.c_int64)),
        ("byte_offset", ctypes.c_uint64),
    ]


def described_by(capsule: object) -> DLTensor:
    """Returns the description in a DLPack capsule. It is valid for as long as the capsule is alive."""
    return DLTensor.from_address(_capsule_pointer(capsule, b"dltensor"))


@dataclass(frozen=True)
class Buffer:
    """Contiguous memory that belongs to the caller."""

    address: int
    shape: tuple[int, ...]
    dtype: np.dtype[Any]
    # The number of the GPU, or None for host memory.
    device: int | None
    # Keeps the memory alive.
    owner: object

    @property
    def size(self) -> int:
        """The size in bytes."""
        return math.prod(self.shape) * self.dtype.itemsize

    def part(self, offset: int, size: int) -> Buffer:
        """Returns a range of the bytes."""
        return replace(self, address=self.address + offset, shape=(size,), dtype=np.dtype(np.uint8))


def _of_array(array: NDArray[Any]) -> Buffer:
    return Buffer(array.ctypes.data, array.shape, array.dtype, None, array)


def _download(
    copies: Copies, address: int, shape: tuple[int, ...], strides: tuple[int, ...], dtype: np.dtype[Any]
) -> NDArray[Any]:
    """Returns a read-only copy of a tensor on a GPU. The client has no kernels, so only NumPy can rearrange or convert it."""
    reaches = [(size - 1) * stride for size, stride in zip(shape, strides)]
    bytes_before = -sum(reach for reach in reaches if reach < 0)
    span = np.empty(sum(map(abs, reaches)) + dtype.itemsize, np.uint8)
    copies.download(_of_array(span), address - bytes_before)
    span.flags.writeable = False
    return np.ndarray(shape, dtype, span.data, bytes_before, strides)


def _import_dlpack(tensor: Any, name: str, copies: Copies) -> NDArray[Any] | Buffer:
    """Returns the buffer of a contiguous tensor on a GPU, and an array for any other tensor."""
    device_type, device = tensor.__dlpack_device__()
    if device_type in _HOST_DEVICE_TYPES:
        capsule = tensor.__dlpack__()
    elif device_type in _CUDA_DEVICE_TYPES:
        capsule = copies.export(tensor, device)
    else:
        raise TypeError(f"{name} must be in host memory or on an NVIDIA GPU, got DLPack device type {int(device_type)}")
    described = described_by(capsule)
    item_bytes, excess_bits = divmod(described.bits * described.lanes, 8)
    if excess_bits:
        raise TypeError(f"the elements of {name} must be whole bytes, got {described.bits} bits")
    dtype = np.dtype(f"{_KINDS.get(described.type_code, 'V') if described.lanes == 1 else 'V'}{item_bytes}")
    shape = tuple(described.shape[: described.ndim])
    strides = tuple(stride * item_bytes for stride in described.strides[: described.ndim]) if described.strides else None
    address = (described.data or 0) + described.byte_offset
    if device_type in _HOST_DEVICE_TYPES:
        if 0 in shape:
            return np.empty(shape, dtype)
        interface = {"version": 3, "shape": shape, "typestr": dtype.str, "data": (address, False), "strides": strides}
        return np.asarray(SimpleNamespace(capsule=capsule, __array_interface__=interface))
    dense = [math.prod(shape[axis + 1 :]) * item_bytes for axis in range(len(shape))]
    if strides and 0 not in shape and any(size > 1 and got != wanted for size, got, wanted in zip(shape, strides, dense)):
        return _download(copies, address, shape, strides, dtype)
    return Buffer(address, shape, dtype, device, capsule)


def _import(value: Any, name: str, copies: Copies) -> NDArray[Any] | Buffer:
    if isinstance(value, np.ndarray):
        return value
    if hasattr(value, "__dlpack__"):
        return _import_dlpack(value, name, copies)
    try:
        return np.asarray(memoryview(value))
    except TypeError:
        raise TypeError(f"{name} must be a NumPy array, a tensor or bytes, got {type(value).__name__}") from None


def _check_is_data(array: NDArray[Any], name: str) -> None:
    if array.dtype.hasobject:
        raise TypeError(f"{name} must hold numbers or bytes, got Python objects")


def source_buffer(value: Any, name: str, copies: Copies) -> Buffer:
    """Returns memory to read."""
    imported = _import(value, name, copies)
    if isinstance(imported, Buffer):
        return imported
    _check_is_data(imported, name)
    return _of_array(np.asarray(imported, order="C"))


def target_buffer(value: Any, name: str, copies: Copies) -> Buffer:
    """Like `source_buffer`, for memory to write."""
    imported = _import(value, name, copies)
    if isinstance(imported, Buffer):
        return imported
    _check_is_data(imported, name)
    if not (imported.flags.c_contiguous and imported.flags.writeable):
        raise ValueError(f"{name} must be contiguous and writable")
    return _of_array(imported)


def ids_buffer(ids: Any, copies: Copies) -> Buffer:
    """Like `source_buffer`, for int64 ids. Other integer types and sequences are converted."""
    if isinstance(ids, (str, bytes)):
        raise TypeError(f"ids must be integers, got {type(ids).__name__}")
    imported = _import(ids, "ids", copies) if hasattr(ids, "__dlpack__") else np.asarray(ids)
    if isinstance(imported, Buffer):
        if imported.dtype == np.int64:
            return imported
        on_host = np.empty(imported.shape, imported.dtype)
        copies.download(_of_array(on_host), imported.address)
        imported = on_host
    if imported.size and imported.dtype.kind not in "iu":
        raise TypeError(f"ids must be integers that fit int64, got {imported.dtype}")
    if imported.size and imported.dtype.kind == "u" and imported.max() > np.iinfo(np.int64).max:
        raise ValueError(f"ids must fit int64, got {imported.max()}")
    return _of_array(np.asarray(imported, np.int64, order="C"))
