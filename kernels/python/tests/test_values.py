"""Large values, and puts from and lookups into the caller's own buffers."""

import random
import threading
import unittest

import numpy as np
import redis
import rig
from rig import MIB

import gpu
import predis_local


def noise(size, seed=0):
    return np.frombuffer(random.Random(f"{size} {seed}").randbytes(size), np.uint8)


class Values:
    # Turn an array into what the caller passes, and back.
    tensor = staticmethod(np.array)
    array = staticmethod(np.asarray)

    def test_buffers_of_different_sizes(self):
        sizes = [0, 1, 17, 4096, 4096, MIB, MIB + 1, 2 * MIB, 2 * MIB, 100]
        values = {f"k{index}": noise(size, index) for index, size in enumerate(sizes)}
        cache = self.client(4 * MIB)
        cache.put(list(values), [self.tensor(value) for value in values.values()])
        self.assertTrue(self.store.mget(list(values)) == [value.tobytes() for value in values.values()])
        out = [self.tensor(np.zeros(size, np.uint8)) for size in sizes]
        self.assertEqual(cache.lookup_into(list(values), out).tolist(), sizes)
        for buffer, value in zip(out, values.values()):
            np.testing.assert_array_equal(self.array(buffer), value)

    def test_one_array_with_a_row_for_each_key_passes_through_a_small_ring(self):
        cache, rows = self.client(65536), noise(1000 * 300).reshape(1000, 3, 100)
        cache.put(range(1000), self.tensor(rows), ttl=100)
        out = self.tensor(np.zeros_like(rows))
        self.assertTrue((cache.lookup_into(range(999, -1, -1), out) == 300).all())
        np.testing.assert_array_equal(self.array(out), rows[::-1])
        self.assertTrue(90 < self.store.ttl(999) <= 100)

    def test_bytes_that_no_string_covers_are_left_alone(self):
        self.store.mset({"exact": b"a" * 20, "short": b"b" * 17, "long": b"c" * 30})
        out = self.tensor(np.full((5, 20), ord("-"), np.uint8))
        lengths = self.client().lookup_into(["exact", "none", "short", "long", "exact"], out)
        self.assertEqual(lengths.tolist(), [20, -1, 17, 30, 20])
        self.assertEqual(self.array(out).tobytes(), b"a" * 20 + b"-" * 20 + b"b" * 17 + b"---" + b"c" * 20 + b"a" * 20)

    def test_a_value_larger_than_the_ring(self):
        value = noise(33 * MIB)
        with self.assertRaisesRegex(predis_local.RingFull, "ring_bytes"):
            self.client(32 * MIB).put(["k"], [self.tensor(value)])
        cache = self.client(None)
        cache.put(["k"], [self.tensor(value)])
        if self.device:
            self.assertEqual(self.node.info("tier_bytes_device"), len(value))
        kept = cache.lookup(["k"])
        for rows in (cache.lookup(["k"]), kept):
            self.assertTrue(np.array_equal(np.asarray(rows)[0], value))


class HostValues(Values):
    def test_bytes_like_objects(self):
        cache, out = self.client(), [bytearray(20), memoryview(bytearray(20))]
        cache.put(["a", "b"], [b"x" * 20, memoryview(b"y" * 40)[::2]])
        cache.lookup_into(["a", "b"], out)
        self.assertEqual(list(map(bytes, out)), [b"x" * 20, b"y" * 20])

    def test_wrong_arguments_leave_the_client_usable(self):
        cache = self.client()
        for error, words, call in [
            (ValueError, "got 1 for 2 keys", lambda: cache.put(["a", "b"], [b"x"])),
            (TypeError, "list with one element", lambda: cache.put(["a"], b"x")),
            (TypeError, "got str", lambda: cache.put(["a"], ["text"])),
            (TypeError, "flat sequence", lambda: cache.put("a", [b"x"])),
            (ValueError, "writable", lambda: cache.lookup_into(["a"], [b"x"])),
            (ValueError, "contiguous", lambda: cache.lookup_into(["a"], np.zeros((1, 8))[:, ::2])),
        ]:
            with self.subTest(words):
                self.assertRaisesRegex(error, words, call)
        cache.put([], [])
        self.assertEqual((len(cache.lookup_into([], [])), self.store.dbsize()), (0, 0))

    def test_subscribers_hear_of_a_put(self):
        self.store.config_set("notify-keyspace-events", "E$")
        self.addCleanup(self.store.config_set, "notify-keyspace-events", "")
        cache = self.client()
        with self.node.connect().pubsub(ignore_subscribe_messages=True) as events:
            events.subscribe("__keyevent@0__:set")

            def put_and_listen():
                cache.put(["k"], [noise(100)])
                return events.get_message(timeout=0.05)

            self.assertEqual(rig.until("a notification arrives", put_and_listen)["data"], b"k")

    def test_a_put_aborts_a_transaction_that_watches_its_key(self):
        with self.store.pipeline() as transaction:
            transaction.watch("k")
            self.client().put(["k"], [noise(100)])
            transaction.multi()
            transaction.set("k", "late")
            self.assertRaises(redis.WatchError, transaction.execute)

    def test_a_large_value_is_never_read_half_overwritten(self):
        versions, done = [np.full(3 * MIB, byte, np.uint8) for byte in (1, 2)], threading.Event()
        writer, reader = self.client(4 * MIB), self.client(4 * MIB)
        writer.put(["k"], versions[:1])

        def overwrite():
            while not done.is_set():
                for version in versions:
                    writer.put(["k"], [version])

        thread = threading.Thread(target=overwrite)
        thread.start()
        try:
            seen, out = [], np.zeros(3 * MIB, np.uint8)
            while len(seen) < 10 or len(set(seen)) < 2:
                reader.lookup_into(["k"], [out])
                self.assertEqual(out.min(), out.max())
                seen.append(out[0])
        finally:
            done.set()
            thread.join()


class DeviceValues(Values):
    tensor = staticmethod(gpu.Tensor)
    array = staticmethod(gpu.Tensor.numpy)


class ValuesOnHost(HostValues, rig.OnHost):
    pass


class ValuesOnDevice(HostValues, rig.OnDevice):
    pass


class ValuesOnDeviceWithHostRing(HostValues, rig.OnDeviceWithHostRing):
    pass


class DeviceValuesOnHost(DeviceValues, rig.OnHost):
    pass


class DeviceValuesOnDevice(DeviceValues, rig.OnDevice):
    pass


class Limits(rig.OnDevice):
    """A node whose keys may take 4 MiB of host memory, beside the device."""

    device, settings = ("--device", "cuda:0", "--device-memory", "32mb"), ("--host-memory", "4mb")

    def test_the_device_adds_capacity_for_what_it_can_store(self):
        cache, row = self.client(), noise(64 << 10)[None]
        for id in range(320):
            cache.put_ids("k", [id], row)
            # The limit follows the contents of the device with a short delay.
            if id % 16 == 15:
                rig.until("the limit has grown", lambda id=id: self.store.info("memory")["maxmemory"] > (id + 48) << 16)
        self.assertEqual(self.store.dbsize(), 320)

    def test_what_the_device_cannot_store_stays_within_host_memory(self):
        rig.until("the limit has shrunk", lambda: self.store.info("memory")["maxmemory"] == 4 * MIB)
        for number in range(320):
            self.store.rpush(number, bytes(64 << 10))
        self.assertLess(self.store.dbsize(), 70)

    def test_a_value_beyond_the_limit_is_rejected(self):
        self.assertRaisesRegex(predis_local.Error, "^OOM", self.client(64 * MIB).put, ["k"], [bytes(40 * MIB)])


class HostRings(unittest.TestCase):
    def round_trip(self, cache, size):
        value, out = noise(size), np.zeros(size, np.uint8)
        cache.put(["k"], [value])
        cache.lookup_into(["k"], [out])
        self.assertTrue(np.array_equal(out, value))

    def test_clients_whose_values_fit_together_all_get_a_ring(self):
        node = rig.Node(self.addCleanup, "--ring-memory", "160mb").ready()
        caches = [predis_local.Client(node.path) for _ in range(4)]
        for cache in caches:
            self.round_trip(cache, 40 * MIB)
        self.assertRaisesRegex(predis_local.RingFull, "ring_memory", self.round_trip, caches[0], 42 * MIB)
        self.round_trip(caches[0], 40 * MIB)

    def test_large_values_pass_through_staging_only_if_the_ring_cannot_be_pinned(self):
        for faults in ("fail=cuMemcpyHtoDAsync:999,fail=cuMemcpyDtoHAsync:999", "fail=cuMemHostRegister:2"):
            node = rig.Node(self.addCleanup, *rig.DEVICE, emulator=faults).ready()
            self.round_trip(predis_local.Client(node.path, host=True), 5 * MIB)
            self.assertEqual(node.info("tier_bytes_device"), 5 * MIB)
            self.assertEqual("through staging" in node.log(), "Register" in faults)
