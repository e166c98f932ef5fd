"""Calls follow the caller's CUDA stream, and wait for no other."""

import concurrent.futures
import functools
import gc
import os
import pathlib
import sys
import time
from types import SimpleNamespace
from unittest import mock

import numpy as np
import rig

import gpu
import predis_local

WIDTH = 256
ROW = 4 * WIDTH
ROWS = np.random.default_rng(0).standard_normal((64, WIDTH), np.float32)

# How long a call is given to return wrongly early.
MOMENT_S = 0.2


class Streams(rig.OnDevice):
    def setUp(self):
        super().setUp()
        # Freeing a ring waits for every stream, so an earlier test's ring must not be collected while one is held.
        gc.collect()
        self.client().put_ids("k", range(len(ROWS)), ROWS)
        self.pool = concurrent.futures.ThreadPoolExecutor(1)
        self.addCleanup(self.pool.shutdown)

    def held_stream(self):
        stream = gpu.Stream()
        stream.hold()
        self.addCleanup(stream.release)
        return stream

    def late(self, array, stream):
        """Returns a tensor that holds `array` only once the stream has got that far."""
        tensor = gpu.Tensor(np.zeros_like(array), stream)
        tensor.assign(gpu.Tensor(array))
        return tensor

    def finishes_only_after_release(self, stream, call):
        future = self.pool.submit(call)
        self.assertRaises(concurrent.futures.TimeoutError, future.result, MOMENT_S)
        stream.release()
        return future.result(rig.LIMIT_S)

    def test_a_lookup_returns_before_its_ids_exist(self):
        cache, stream = self.client(), self.held_stream()
        ids = self.late(np.array([5, 99, 7]), stream)
        result = cache.lookup_ids("k", ids, WIDTH, "float32", stream=stream)
        # Work that is queued afterwards does not affect the lookup.
        ids.assign(gpu.Tensor(np.array([1, 1, 1])))
        rows = self.finishes_only_after_release(stream, lambda: np.asarray(result.rows))
        np.testing.assert_array_equal(rows[[0, 2]], ROWS[[5, 7]])
        self.assertEqual(np.asarray(result.missing).tolist(), [False, True, False])

    def test_without_a_stream_a_call_follows_that_of_its_tensor(self):
        cache, stream = self.client(), self.held_stream()
        ids = self.late(np.array([3]), stream)
        result = self.finishes_only_after_release(stream, lambda: cache.lookup_ids("k", ids, WIDTH, "float32"))
        np.testing.assert_array_equal(result.rows, ROWS[[3]])

    def test_a_put_waits_for_its_values(self):
        for host in (False, True):
            with predis_local.Client(self.node.path, host=host) as cache:
                stream = self.held_stream()
                rows = self.late(ROWS[:2] + host, stream)
                self.finishes_only_after_release(stream, functools.partial(cache.put, ["a", "b"], rows, stream=stream))
            self.assertEqual(self.store.get("b"), (ROWS[1] + host).tobytes())

    def test_a_lookup_into_a_buffer_is_queued_behind_its_earlier_readers(self):
        cache, stream = self.client(), self.held_stream()
        out, earlier = gpu.Tensor(ROWS[:1], stream), gpu.Tensor(np.zeros_like(ROWS[:1]), stream)
        earlier.assign(out)
        self.assertEqual(cache.lookup_into(["k9"], out, stream=stream).tolist(), [ROW])
        stream.release()
        np.testing.assert_array_equal([earlier.numpy()[0], out.numpy()[0]], ROWS[[0, 9]])

    def test_a_stalled_consumer_delays_nobody_else(self):
        cache, stream = self.client(), self.held_stream()
        result = cache.lookup_ids("k", self.late(np.array([1]), stream), WIDTH, "float32", stream=stream)
        # The node takes a device that finishes nothing for 3 seconds to be broken.
        deadline = time.monotonic() + 3.5
        while time.monotonic() < deadline:
            self.assertEqual(self.store.get("k2"), ROWS[2].tobytes())
            time.sleep(0.1)
        stream.release()
        np.testing.assert_array_equal(result.rows, ROWS[[1]])

    def test_an_error_is_raised_when_the_result_is_used(self):
        cache, stream = self.client(), gpu.Stream()
        result = cache.lookup_ids("k", gpu.Tensor(np.array([1]), stream), 3, stream=stream)
        self.assertTrue(cache.contains(["k1"])[0])
        for use in (result.rows.__dlpack__, result.missing.wait, lambda: result.missing_count):
            self.assertRaises(predis_local.WrongSize, use)

    def test_the_ring_goes_round_while_another_stream_is_busy(self):
        cache, stream = self.client(8 * ROW), gpu.Stream()
        self.held_stream()

        def go_round():
            for id in range(40):
                by_id = cache.lookup_ids("k", gpu.Tensor(np.array([id]), stream), WIDTH, "float32", stream=stream).rows
                np.testing.assert_array_equal([by_id, cache.lookup([f"k{id}"], WIDTH, "f4", stream=stream)], ROWS[[[id], [id]]])

        self.pool.submit(go_round).result(rig.LIMIT_S)

    def test_a_dropped_result_is_not_overwritten_while_a_kernel_may_read_it(self):
        for told in ("the reading stream", "another stream", "no stream"):
            with self.subTest(told):
                cache, reader = self.client(2 * ROW), self.held_stream()
                stream = {"the reading stream": reader, "another stream": gpu.Stream()}.get(told)
                address, capsule = gpu.address_of(cache.lookup(["k1"], ROW, stream=stream), reader)
                copied = gpu.Tensor(np.zeros_like(ROWS[0]), reader)
                reader.copy(copied.address, address, ROW)
                del capsule
                self.finishes_only_after_release(reader, functools.partial(cache.lookup, ["k2", "k3"], ROW, stream=stream))
                np.testing.assert_array_equal(copied.numpy(), ROWS[1])

    def test_a_reader_is_waited_for_although_its_stream_is_being_captured_by_now(self):
        cache, reader = self.client(ROW), self.held_stream()
        gpu.address_of(cache.lookup(["k1"], ROW, stream=reader), reader)
        with reader.capturing():
            self.finishes_only_after_release(reader, lambda: cache.lookup(["k2"], ROW))

    def test_the_current_stream_of_a_library_is_waited_for_with_an_event(self):
        reader = gpu.Stream()
        torch = SimpleNamespace(cuda=SimpleNamespace(is_initialized=lambda: True, current_stream=lambda _: reader))
        self.addCleanup(reader.release)
        cache = self.client(ROW)
        for take in (lambda rows: gpu.address_of(rows, reader), lambda rows: rows.__cuda_array_interface__):
            # CUDA does not guarantee that freeing memory waits.
            with mock.patch.dict(sys.modules, torch=torch), mock.patch.object(predis_local.cuda.Gpu, "drain"):
                reader.hold()
                take(cache.lookup(["k1"], ROW))
                self.finishes_only_after_release(reader, lambda: len(cache.lookup(["k2"], ROW)))

    def test_a_result_may_outlive_its_client_and_the_handle_of_its_stream(self):
        stream = gpu.Stream()
        with self.client() as cache:
            taken = gpu.address_of(cache.lookup(["k1"], ROW, stream=stream.cuda_stream), stream)
        gpu.call("cuStreamDestroy_v2", gpu.c_void_p(stream.cuda_stream))
        with mock.patch.object(sys, "unraisablehook") as unraisable:
            del taken
        unraisable.assert_not_called()

    def test_no_call_synchronizes_the_context(self):
        code = f"""if True:
            import sys, predis_local
            with predis_local.Client(sys.argv[1], ring_bytes={4 * ROW}) as cache:
                for id in range(20):
                    cache.put_ids("k", [99], cache.lookup([f"k{{id}}"], {ROW}))
                    assert cache.lookup_ids("k", [99], {ROW}).missing_count == 0
            print("done")"""
        with mock.patch.dict(os.environ, CUDA_EMULATOR="fail=cuCtxSynchronize:999,fail=cuCtxRecordEvent:999"):
            self.assertEqual(rig.python("-W", "error", "-c", code, self.node.path), "done\n")
        self.assertEqual(self.store.get("k99"), ROWS[19].tobytes())

    def test_a_consumer_that_dies_while_the_node_waits_for_it_frees_its_ring(self):
        code = """if True:
            import os, sys, numpy, predis_local
            sys.path.insert(0, sys.argv[2])
            import gpu
            stream = gpu.Stream()
            ids = gpu.Tensor(numpy.array([1]), stream)
            stream.hold()
            result = predis_local.Client(sys.argv[1], ring_bytes=64 << 20).contains_ids("k", ids, stream=stream)
            os._exit(0)"""
        rig.python("-c", code, self.node.path, pathlib.Path(__file__).parent)
        rig.until("its ring is freed", lambda: self.node.info("ring_bytes") < 64 << 20)
