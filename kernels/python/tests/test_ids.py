"""Lookups and puts by id, wherever strings, rings and the caller's tensors are."""

import datetime
import time

import numpy as np
import redis
import rig
from rig import MIB

import gpu
import predis_local

EXTREMES = [0, 7, -1, -10, 10**18, 2**63 - 1, -(2**63)]


def table(count, width=8, seed=0):
    return np.random.default_rng(seed).standard_normal((count, width), np.float32)


class Ids:
    # Turns an array into what the caller passes.
    tensor = staticmethod(np.asarray)

    def expect(self, cache, prefix, ids, rows_by_id, width=8):
        ids = np.asarray(ids, np.int64)
        result = cache.lookup_ids(prefix, self.tensor(ids), width, "float32")
        rows, missing = map(np.asarray, result)
        absent = np.array([id not in rows_by_id for id in ids.flat], bool).reshape(ids.shape)
        expected = [rows_by_id.get(id, np.zeros(width)) for id in ids.flat]
        self.assertEqual((rows.dtype, missing.dtype, result.missing_count), (np.float32, bool, absent.sum()))
        np.testing.assert_array_equal(rows, np.reshape(expected, (*ids.shape, width)))
        np.testing.assert_array_equal(missing, absent)
        np.testing.assert_array_equal(cache.contains_ids(prefix, self.tensor(ids)), ~absent)

    def test_the_key_is_the_prefix_and_the_id_in_decimal(self):
        cache, rows = self.client(), table(len(EXTREMES))
        for prefix in ("", "item:", "12345678", "{tag}:", "größe", b"\0\xff", "p" * 1004):
            raw = prefix.encode() if isinstance(prefix, str) else prefix
            self.store.mset({raw + b"%d" % id: row.tobytes() for id, row in zip(EXTREMES, rows)})
            self.expect(cache, prefix, [*EXTREMES, 1, -7, *EXTREMES], dict(zip(EXTREMES, rows)))

    def test_what_is_put_by_id_is_an_ordinary_string(self):
        cache, rows = self.client(), table(len(EXTREMES) + 1, 25)
        cache.put_ids("item:", self.tensor(np.array([*EXTREMES, 7])), self.tensor(rows))
        expected = dict(zip([*EXTREMES, 7], rows))
        self.assertEqual(self.store.mget([f"item:{id}" for id in expected]), [row.tobytes() for row in expected.values()])
        self.expect(cache, "item:", EXTREMES, expected, 25)

    def test_results_have_the_shape_of_the_ids(self):
        cache, rows = self.client(), table(6)
        cache.put_ids("k", self.tensor(np.arange(6).reshape(2, 3)), self.tensor(rows.reshape(2, 3, 8)))
        for ids in (np.arange(8).reshape(2, 2, 2), [], np.zeros((3, 0))):
            self.expect(cache, "k", ids, dict(enumerate(rows)))
        self.assertEqual(cache.lookup_ids("k", 5, (2, 4), "float32").rows.shape, (2, 4))

    def test_misses_that_the_host_can_answer_are_merged_in(self):
        cache, rows = self.client(), table(300)
        self.store.mset({f"k{id}": rows[id].tobytes() for id in range(100)})
        # Appending leaves a string on the host, as does a length below 16 bytes.
        for id in range(100, 200):
            self.store.append(f"k{id}", rows[id].tobytes())
        self.store.mset({f"short{id}": rows[id, :2].tobytes() for id in range(50)})
        self.store.hset("k250", "field", "value")
        self.expect(cache, "k", np.random.default_rng(1).integers(300, size=1000), dict(enumerate(rows[:200])))
        self.expect(cache, "short", range(100), dict(enumerate(rows[:50, :2])), 2)

    def test_every_change_shows_at_once(self):
        cache, rows = self.client(), table(3)
        cache.put_ids("k", self.tensor(np.arange(3)), self.tensor(rows))
        cache.put_ids("k", self.tensor(np.array([3])), self.tensor(rows[:1]), ttl=datetime.timedelta(milliseconds=20))
        self.store.delete("k0")
        self.store.set("k1", rows[2].tobytes())
        time.sleep(0.05)
        self.expect(cache, "k", range(4), {1: rows[2], 2: rows[2]})
        self.store.flushall()
        self.expect(cache, "k", range(4), {})

    def test_a_put_sets_the_time_to_live_and_replaces_any_type(self):
        cache = self.client()
        self.store.rpush("k1", "element")
        cache.put_ids("k", self.tensor(np.arange(2)), self.tensor(table(2)), ttl=100)
        self.assertTrue(all(90 < self.store.ttl(key) <= 100 for key in ("k0", "k1")))
        cache.put_ids("k", self.tensor(np.arange(1)), self.tensor(table(1)))
        self.assertEqual((self.store.ttl("k0"), self.store.type("k1")), (-1, b"string"))

    def test_a_string_of_another_size_is_an_error_that_names_its_key(self):
        cache = self.client()
        self.store.mset({"k1": bytes(32), "k2": bytes(36), "k3": bytes(4)})
        for ids, words in [([1, 2], "'k2' holds 36 bytes, but a row has 32"), ([3, 1], "'k3' holds 4 bytes")]:
            with self.assertRaisesRegex(ValueError, words):
                cache.lookup_ids("k", self.tensor(np.array(ids)), 8, "float32")
        self.expect(cache, "k", [1], {1: np.zeros(8)})

    def test_rows_larger_than_a_record(self):
        cache, width = self.client(16 * MIB), MIB // 2 + 1
        rows = table(2, width)
        cache.put_ids("k", self.tensor(np.array([5, 6])), self.tensor(rows))
        self.expect(cache, "k", [6, 4, 5], {5: rows[0], 6: rows[1]}, width)

    def test_more_ids_than_fit_the_ring(self):
        cache, rows = self.client(65536), table(5000)
        cache.put_ids("k", self.tensor(np.arange(5000)), self.tensor(rows))
        with self.assertRaisesRegex(predis_local.RingFull, "ring_bytes"):
            cache.lookup_ids("k", self.tensor(np.arange(5000)), 8, "float32")
        self.expect(cache, "k", range(4000, 5001), dict(enumerate(rows)))


class HostIds(Ids):
    def test_ids_of_any_integer_type_and_layout(self):
        cache, rows = self.client(), table(100)
        cache.put_ids("k", range(100), np.asfortranarray(rows))
        ids = np.arange(100)
        for given in (ids[::-3], ids.reshape(10, 10).T, ids.astype("uint8"), ids.astype(">i4"), [3, 1], range(4)):
            np.testing.assert_array_equal(cache.lookup_ids("k", given, 8, "float32").rows, rows[np.asarray(given)])

    def test_more_ids_than_one_command_takes(self):
        cache, ids = self.client(16 * MIB), np.full((1 << 20) + 3, 9)
        ids[[0, -1]] = 1, 2
        self.store.mset({"k1": bytes(16), "k2": bytes(16)})
        self.assertEqual(np.flatnonzero(cache.contains_ids("k", ids)).tolist(), [0, len(ids) - 1])

    def test_wrong_arguments_leave_the_client_usable(self):
        cache, one = self.client(), table(1)
        for error, words, call in [
            (TypeError, "integers", lambda: cache.lookup_ids("k", [1.0], 8)),
            (TypeError, "integers", lambda: cache.lookup_ids("k", np.array([True]), 8)),
            (TypeError, "integers", lambda: cache.contains_ids("k", ["1"])),
            (TypeError, "integers", lambda: cache.contains_ids("k", "12")),
            (TypeError, "integers", lambda: cache.contains_ids("k", [2**70])),
            (ValueError, "fit int64", lambda: cache.contains_ids("k", np.array([2**63], "uint64"))),
            (TypeError, "prefix", lambda: cache.contains_ids(5, [1])),
            (predis_local.Error, "1004 bytes", lambda: cache.contains_ids("k" * 1005, [1])),
            (TypeError, "bfloat16 as uint16", lambda: cache.lookup_ids("k", [1], 8, "bfloat16")),
            (ValueError, "negative", lambda: cache.lookup_ids("k", [1], -8)),
            (TypeError, "stream", lambda: cache.lookup_ids("k", [1], 8, stream="default")),
            (ValueError, "one row for each id", lambda: cache.put_ids("k", [1, 2], one)),
            (TypeError, "NumPy array", lambda: cache.put_ids("k", [1], [[1.0]])),
            (TypeError, "Python objects", lambda: cache.put_ids("k", [1], np.array([None]))),
            (ValueError, "ttl", lambda: cache.put_ids("k", [1], one, ttl=0)),
        ]:
            with self.subTest(words):
                self.assertRaisesRegex(error, words, call)
        self.expect(cache, "k", [1], {})

    def test_malformed_commands_are_rejected_and_the_connection_goes_on(self):
        one, key = b"\1\0", b"k".ljust(8, b"\0")
        with self.node.connect() as raw:
            self.assertRaisesRegex(redis.ResponseError, "no ring", raw.execute_command, "PREDIS.CONTAINSIDS", "k", 1, 0, 8)
            raw.execute_command("PREDIS.RING", 4096, *(["HOST"] if self.host_ring else []))
            for words in [
                *(("PREDIS.CONTAINSIDS", "k", count, 0, 8) for count in (0, -1, "x", 513, (1 << 20) + 1)),
                *(("PREDIS.CONTAINSIDS", "k", 2, ids, mask) for ids, mask in [(4, 64), (4088, 0), (0, 4095), (-8, 0)]),
                *(("PREDIS.LOOKUPIDS", "k", 2, 0, 16, rows, size) for rows, size in [(4090, 4), (0, -1), (0, 2**28 + 1)]),
                *(("PREDIS.PUTIDS", "k", 1, 0, 8, 8, *more) for more in [("PX",), ("PX", 0), ("EX", 1), ("PX", 2**63 - 1)]),
                ("PREDIS.PUT", 4090, 8, one, key),
                ("PREDIS.PUT", 0, 8, one, b"k"),
            ]:
                with self.subTest(words):
                    self.assertRaises(redis.ResponseError, raw.execute_command, *words)
            self.assertEqual((raw.execute_command("PREDIS.CONTAINSIDS", "k", 1, 0, 8), raw.dbsize()), (1, 0))


class DeviceIds(Ids):
    tensor = staticmethod(gpu.Tensor)

    def test_tensors_on_the_gpu_may_have_any_layout(self):
        cache, whole = self.client(), np.arange(24).reshape(4, 6)
        for view in (np.transpose, lambda it: it[:, -1], lambda it: it[::-1, 1::2], lambda it: it[1:, :2]):
            cache.put(["value"], [gpu.Tensor(whole, view=view)])
            self.assertEqual(self.store.get("value"), view(whole).tobytes())
            self.assertRaisesRegex(ValueError, "contiguous", cache.lookup_into, ["value"], [gpu.Tensor(whole, view=view)])

    def test_ids_on_the_gpu_may_be_any_integers(self):
        cache = self.client()
        self.assertRaisesRegex(TypeError, "got float32", cache.contains_ids, "k", gpu.Tensor(np.arange(4, dtype="f4")))
        self.store.set("k3", bytes(16))
        for ids in (gpu.Tensor(np.array([1, 3], "i4")), gpu.Tensor(np.arange(4), view=lambda whole: whole[1::2])):
            self.assertEqual(np.asarray(cache.contains_ids("k", ids)).tolist(), [False, True])
        sliced = gpu.Tensor(np.arange(4), view=lambda whole: whole[2:])
        self.assertEqual(np.asarray(cache.contains_ids("k", sliced)).tolist(), [False, True])


class IdsOnHost(HostIds, rig.OnHost):
    pass


class IdsOnDevice(HostIds, rig.OnDevice):
    pass


class IdsOnDeviceWithHostRing(HostIds, rig.OnDeviceWithHostRing):
    pass


class DeviceIdsOnHost(DeviceIds, rig.OnHost):
    pass


class DeviceIdsOnDevice(DeviceIds, rig.OnDevice):
    def sources(self, cache, prefix, ids):
        """Returns how many of a lookup's ids the device and the host have answered."""
        before = self.store.info("device")
        cache.lookup_ids(prefix, gpu.Tensor(ids), 8, "float32")
        after = self.store.info("device")
        return [after[name] - before[name] for name in ("lookup_keys_device", "lookup_keys_host")]

    def test_the_host_is_asked_only_for_misses_that_it_could_answer(self):
        cache, ids = self.client(), np.arange(2000)
        cache.put_ids("k", ids[:1000], table(1000))
        self.assertEqual(self.sources(cache, "k", ids), [2000, 0])
        # This key stays on the host, so the misses in its partition, one of 16, must be checked there.
        self.store.hset("other", "field", "value")
        device, host = self.sources(cache, "k", ids)
        self.assertTrue(device + host == 2000 and 30 < host < 130, (device, host))
        self.store.delete("other")
        self.assertEqual(self.sources(cache, "k", ids), [2000, 0])

    def test_a_sample_of_the_reads_reaches_the_eviction_policy(self):
        cache = self.client()
        cache.put_ids("k", np.arange(4096), table(4096))
        before = self.node.info("tier_hits_device")
        cache.lookup_ids("k", gpu.Tensor(np.arange(4096)), 8, "float32")
        rig.until("512 reads are reported", lambda: self.node.info("tier_hits_device") - before == 512)
