"""No call becomes part of a CUDA graph, and none disturbs the capture of another thread."""

import concurrent.futures
import ctypes
import gc
import sys
from types import SimpleNamespace
from unittest import mock

import numpy as np
import rig

import gpu
import predis_local

ROWS = np.arange(1024, dtype=np.uint8).reshape(1, -1)


def calls(cache, tensor):
    """Returns every method that takes a stream, with its arguments."""
    ids, rows = tensor(np.array([1])), tensor(ROWS)
    return [
        (cache.put, ["k1"], rows),
        (cache.put_ids, "k", ids, rows),
        (cache.lookup, ["k1"], ROWS.size),
        (cache.lookup_padded, ["k1"], ROWS.size),
        (cache.lookup_into, ["k1"], rows),
        (cache.lookup_ids, "k", ids, ROWS.size),
        (cache.contains_ids, "k", ids),
    ]


class Capture:
    def is_rejected(self, *call, **options):
        self.assertRaisesRegex(predis_local.Error, "CUDA graph", *call, **options)

    def test_every_call_on_a_capturing_stream_is_rejected(self):
        cache, stream = self.client(), gpu.Stream()
        for call in calls(cache, np.array) + calls(cache, gpu.Tensor):
            with self.subTest(call[0].__name__), stream.capturing():
                self.is_rejected(*call, stream=stream)

    def test_the_current_stream_of_a_library_counts_too(self):
        cache, stream = self.client(), gpu.Stream()
        ids = gpu.Tensor(np.array([1]), stream)
        with stream.capturing():
            self.is_rejected(cache.contains_ids, "k", ids)
        # PyTorch's CUDA runtime does not run on the emulator.
        torch = SimpleNamespace(cuda=SimpleNamespace(is_initialized=lambda: True, current_stream=lambda _: stream))
        with mock.patch.dict(sys.modules, torch=torch), stream.capturing():
            for call in [*calls(cache, np.array), (cache.contains, ["k1"])]:
                self.is_rejected(*call)
        self.assertFalse(np.asarray(cache.contains_ids("k", ids))[0])

    def test_the_capture_of_another_thread_survives_the_life_of_a_client(self):
        captured, reader = gpu.Stream(), gpu.Stream()
        tensors = [gpu.Tensor(ROWS), gpu.Tensor(np.array([1]))]

        def live():
            with self.client(4096) as cache:
                for method, *arguments in 5 * calls(cache, lambda _: tensors.pop()):
                    method(*arguments)
                    rows = cache.lookup(["k1"], ROWS.size)
                    np.testing.assert_array_equal(rows, ROWS)
                    if self.place != "cpu":
                        gpu.address_of(rows, reader)
                    del rows
            gc.collect()

        with captured.capturing(), concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(live).result(rig.LIMIT_S)


class CaptureOnHost(Capture, rig.OnHost):
    def test_the_emulator_invalidates_a_capture(self):
        other = gpu.Stream()
        for conflicting in [("cuCtxSynchronize",), ("cuStreamSynchronize", ctypes.c_void_p(other.cuda_stream))]:
            with self.assertRaisesRegex(AssertionError, "cuStreamEndCapture.*901"), gpu.Stream().capturing():
                with concurrent.futures.ThreadPoolExecutor() as pool:
                    pool.submit(gpu.call, *conflicting)


class CaptureOnDevice(Capture, rig.OnDevice):
    def test_a_result_cannot_be_taken_into_a_capture(self):
        mask, stream = self.client().contains_ids("k", [1]), gpu.Stream()
        with stream.capturing():
            self.is_rejected(gpu.address_of, mask, stream)
