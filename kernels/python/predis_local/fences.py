"""Keeps a part of a ring on the GPU from being reused while kernels may still read the result that it held."""

from __future__ import annotations

import os
import weakref
from collections.abc import Iterable

from .cuda import LEGACY_STREAM, PER_THREAD_STREAM, Gpu, Stream
from .frameworks import current_streams


class Readers:
    """The streams on which a part of a ring is read."""

    def __init__(self, stream: Stream | None, is_result: bool) -> None:
        self._stream_of_call = stream
        # By handle. None stands for the streams on which no event can be recorded.
        self.streams: dict[int | None, Stream | None] = {}
        if not is_result:
            self._keep(stream)

    def add(self, device: int, handle: int | None) -> None:
        """Notes that a library has taken a result for the stream with this handle, or has not named one."""
        self._keep(self._stream_of_call)
        if handle is None or handle not in self.streams:
            # A bare handle is not kept, because its owner could destroy the stream before the fence is recorded.
            for stream in (Stream(LEGACY_STREAM), *current_streams(device)):
                if handle in (None, stream.handle):
                    self._keep(stream)
        if handle not in self.streams:
            self._keep(None)

    def forget_bare_handle(self) -> None:
        """Stops using a stream that was passed as a handle, because that only has to outlive the client."""
        stream = self._stream_of_call
        if stream is not None and stream.is_bare_handle and self.streams.pop(stream.handle, None):
            self._keep(None)

    def _keep(self, stream: Stream | None) -> None:
        # The per-thread stream is a different one for whichever thread records the fence.
        self.streams[None if stream is None or stream.handle == PER_THREAD_STREAM else stream.handle] = stream


def _destroy(gpu: Gpu, events: list[int | None], process: int) -> None:
    # A forked child must not call the driver that it has inherited.
    if process == os.getpid():
        for event in filter(None, events):
            gpu.destroy_event(event)


class Fence:
    """Stands for the work that was queued on the streams of some dropped results when the fence was created."""

    def __init__(self, gpu: Gpu, readers: Iterable[Readers]) -> None:
        self._gpu = gpu
        self._moment = gpu.now()
        handles = {handle for one in readers for handle in one.streams}
        # None stands for all streams.
        self._events = [None if handle is None else gpu.mark_unless_capturing(handle) for handle in handles]
        weakref.finalize(self, _destroy, gpu, self._events, os.getpid()).atexit = False

    def wait(self) -> None:
        """Blocks until that work is complete. Usually it has been for a whole round of the ring."""
        if None in self._events:
            self._gpu.drain(self._moment)
        while self._events:
            if (event := self._events.pop()) is not None:
                self._gpu.wait(event)
