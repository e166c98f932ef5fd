"""What the client needs to know about the tensor libraries that the program has imported. It never imports one itself."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager
from typing import Any

from . import cuda
from .errors import Error

_OTHER_GPU_LIBRARIES = ("cuda", "cupy", "jax", "numba.cuda", "pycuda", "tensorflow", "warp")


def needs_host_results() -> bool:
    """Returns whether the program's only tensor library is a PyTorch that was built without CUDA."""
    torch = sys.modules.get("torch")
    return torch is not None and torch.version.cuda is None and not any(name in sys.modules for name in _OTHER_GPU_LIBRARIES)


def on_device_of(tensor: Any, device: int) -> AbstractContextManager[None]:
    """Makes a tensor's GPU the current one. A library exports a tensor only then, in the order of that GPU's current stream."""
    torch = sys.modules.get("torch")
    # PyTorch may remember a current GPU that differs from the driver's.
    if torch is not None and isinstance(tensor, torch.Tensor):
        guard: AbstractContextManager[None] = torch.cuda.device(device)
        return guard
    return cuda.gpu(device).entered()


def current_streams(device: int | None = None) -> Iterator[cuda.Stream]:
    """Yields each library's current stream on a GPU, by default on its current one."""
    if (torch := sys.modules.get("torch")) is not None and torch.cuda.is_initialized():
        yield cuda.Stream(torch.cuda.current_stream(device))
    cupy = sys.modules.get("cupy")
    if cupy is not None and cuda.has_current_context() and device in (None, cupy.cuda.runtime.getDevice()):
        yield cuda.Stream(cupy.cuda.get_current_stream())


def reject_capture(stream: int | None) -> None:
    """Raises if `stream` or a library's current stream is being captured. The graph would replay a reused part of the ring."""
    # The legacy stream cannot be captured. Being current, it matters only once a call uses it.
    current = (other.handle for other in current_streams() if other.handle not in (cuda.LEGACY_STREAM, stream))
    if (stream is not None and cuda.is_capturing(stream)) or any(map(cuda.is_capturing, current)):
        raise Error("a call to the node cannot be captured in a CUDA graph: make it before or after the graph")
