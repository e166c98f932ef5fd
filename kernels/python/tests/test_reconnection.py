"""A client connects again after a failure, and in another process."""

import copy
import multiprocessing
import os
import pathlib
import pickle
import signal
import sys
from unittest import mock

import numpy as np
import rig

import gpu
import predis_local

ROWS = np.arange(128, dtype=np.uint8).reshape(2, -1)


def round_trip(cache):
    cache.put_ids("k", [0, 1], ROWS)
    np.testing.assert_array_equal(cache.lookup_ids("k", [1, 0], 64).rows, ROWS[::-1])


def work_in_child(inherited, path, token):
    round_trip(inherited)
    round_trip(predis_local.Client(path, token=token))


class Reconnection:
    settings = ("--require-auth",)

    def test_the_first_call_after_a_restart_works(self):
        node = rig.Node(self.addCleanup, *self.device).ready()
        idle, busy = predis_local.Client(node.path), predis_local.Client(node.path)
        round_trip(idle)
        round_trip(busy)
        kept = idle.lookup(["k0", "k1"])
        stream = gpu.Stream()
        idle.contains_ids("k", gpu.Tensor(np.array([1]), stream), stream=stream)
        node.kill()
        # Rings are closed by finalizers, whose errors would only be printed.
        with mock.patch.object(sys, "unraisablehook") as unraisable:
            self.assertRaises(ConnectionError, round_trip, busy)
            rig.Node(self.addCleanup, *self.device, path=node.path).ready()
            round_trip(idle)
            round_trip(busy)
        unraisable.assert_not_called()
        if self.place == "cpu":
            np.testing.assert_array_equal(kept, ROWS)
        else:
            self.assertRaisesRegex(ConnectionError, "freed this result", np.asarray, kept)

    def test_the_first_call_after_a_timeout_gets_its_own_reply(self):
        node = rig.Node(self.addCleanup, *self.device).ready()
        cache = predis_local.Client(node.path, ring_bytes=4096, timeout=3)
        round_trip(cache)
        kept = cache.lookup(["k0", "k1"])
        node.child.send_signal(signal.SIGSTOP)
        os.waitpid(node.child.pid, os.WUNTRACED)
        self.assertRaisesRegex(OSError, "timed out", cache.contains, ["k0"])
        node.child.send_signal(signal.SIGCONT)
        node.ready()
        self.assertEqual(cache.contains(["none"]).tolist(), [False])
        np.testing.assert_array_equal(kept, ROWS)

    def test_child_processes_use_the_client_of_their_parent(self):
        cache = self.client(token=self.node.token)
        for method in ("fork", "spawn"):
            round_trip(cache)
            child = multiprocessing.get_context(method).Process(
                target=work_in_child, args=(cache, self.node.path, self.node.token)
            )
            # Another thread may be in a call at the time of a fork.
            with cache._lock, mock.patch.dict(os.environ, PREDIS_TESTED=rig.PREDIS):
                child.start()
            child.join(rig.LIMIT_S)
            self.assertEqual(child.exitcode, 0, method)

    def test_a_pickle_has_no_token(self):
        cache = self.client(token=self.node.token)
        self.assertNotIn(self.node.token.encode(), pickle.dumps(cache))
        self.assertRaisesRegex(predis_local.Error, "NOAUTH", round_trip, pickle.loads(pickle.dumps(cache)))
        round_trip(copy.copy(cache))
        round_trip(copy.deepcopy(cache))


class ReconnectionOnHost(Reconnection, rig.OnHost):
    pass


class ReconnectionOnDevice(Reconnection, rig.OnDevice):
    def test_a_program_without_the_gpu_gets_results_on_the_host(self):
        node = rig.Node(self.addCleanup, *self.device).ready()
        code = "import predis_local, sys; print(predis_local.Client(sys.argv[1]).device)"
        with mock.patch.dict(os.environ, CUDA_EMULATOR="devices=0"):
            self.assertEqual(rig.python("-c", code, node.path), "cpu\n")

    def test_the_gpu_need_not_be_the_current_one(self):
        node = rig.Node(self.addCleanup, "--device", "cuda:1", "--device-memory", "16mb", emulator="devices=2").ready()
        code = """if True:
            import sys, numpy, predis_local
            sys.path.insert(0, sys.argv[2])
            import gpu
            gpu.DEVICE = 1
            cache, ids = predis_local.Client(sys.argv[1]), gpu.Tensor(numpy.array([7]))
            with predis_local.cuda.gpu(0).entered():
                cache.put_ids("k", ids, numpy.ones((1, 32)))
                print(cache.device, numpy.asarray(cache.contains_ids("k", ids, stream=ids.stream)))"""
        with mock.patch.dict(os.environ, CUDA_EMULATOR="devices=2"):
            self.assertEqual(rig.python("-c", code, node.path, pathlib.Path(__file__).parent), "cuda:1 [ True]\n")
