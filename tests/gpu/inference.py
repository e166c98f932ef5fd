"""A real `lmcache server`, and a stand-in for vLLM that drives it through LMCache's own vLLM adapters on host memory."""

import json
import os
import sys
import urllib.request
import uuid
from pathlib import Path

import pytest

from harness import wait_until

from .local import NEEDS_TORCH, PACKAGE

# LMCache reports usage to its makers unless this is set. The servers inherit it.
os.environ.update(LMCACHE_TRACK_USAGE="false", DO_NOT_TRACK="1", LMCACHE_DISABLE_BANNER="1", LMCACHE_LOG_LEVEL="ERROR")

pytest.importorskip("lmcache", reason=NEEDS_TORCH)

import torch
import zmq
from lmcache.integration.vllm import vllm_multi_process_adapter as vllm
from lmcache.v1.multiprocess.token_codec import pack_token_ids

LMCACHE = ["env", f"PYTHONPATH={PACKAGE}", Path(sys.executable).with_name("lmcache")]
CHUNK_TOKENS = 256
BLOCK_TOKENS = 16


def plugin(**params):
    """Returns the value of `--l2-adapter` that the manual gives."""
    return {"type": "plugin", "module_path": "predis_local.lmcache", "class_name": "PredisL2Adapter", "adapter_params": params}


class Server:
    """An `lmcache server`. At the end of a `with` block, it must stop on SIGTERM without having logged an exception."""

    def __init__(self, lab, adapter):
        self.port = lab.port()
        self.http_port = lab.port()
        self.log_path = lab.directory / f"lmcache-{self.port}.log"
        flags = ["--host", "127.0.0.1", "--port", self.port, "--http-host", "127.0.0.1", "--http-port", self.http_port]
        flags += ["--l1-size-gb", "0.5", "--no-l1-use-lazy", "--eviction-policy", "LRU", "--disable-metrics"]
        # Without a GPU, the engine copies its KV cache to the server itself.
        flags += ["--supported-transfer-mode", "engine_driven", "--l2-adapter", json.dumps(adapter)]
        self.process = lab.spawn(self.log_path.stem, *LMCACHE, "server", *flags, env=os.environ | {"LMCACHE_LOG_LEVEL": "INFO"})

    def __enter__(self):
        wait_until(lambda: self.http("GET", "/healthcheck"), "LMCache serves", timeout=180)
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait(60)
        assert "Traceback" not in self.log(), "LMCache has logged an exception"

    def http(self, method, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        url = f"http://127.0.0.1:{self.http_port}{path}"
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=120) as reply:
            return json.load(reply)

    def adapter_status(self):
        return self.http("GET", "/status")["storage_manager"]["l2_adapters"][0]

    def wait_healthy(self):
        wait_until(lambda: self.adapter_status()["is_healthy"], "the adapter is healthy")

    def drop_l1(self):
        """Waits for the stores to L2, and empties the server's own memory, so that any later hit comes from Predis."""

        def is_empty():
            # Chunks that are still being stored are locked, and survive this.
            self.http("POST", "/cache/clear")
            tiers = self.http("GET", "/status")["storage_manager"]["l1_managers"]
            return all(tier["total_object_count"] == 0 for tier in tiers.values())

        def is_idle():
            controllers = self.http("GET", "/status")["storage_manager"]["store_controllers"]
            return all(one["pending_keys_count"] == one["in_flight_task_count"] == 0 for one in controllers.values())

        wait_until(is_idle, "the stores have completed")
        wait_until(is_empty, "L1 is empty")

    def log(self):
        return self.log_path.read_text(errors="replace")


def kv_cache(layers, chunks):
    """Returns a paged bfloat16 cache of random bits. With 8 heads of 128 values, each layer adds 1 MiB to a chunk."""
    shape = (2, chunks * CHUNK_TOKENS // BLOCK_TOKENS, 8, BLOCK_TOKENS, 128)
    return [torch.randint(-(1 << 15), 1 << 15, shape, dtype=torch.int16).view(torch.bfloat16) for _ in range(layers)]


class Engine:
    """A scheduler and a worker with one paged KV cache. `prefill` is what the model computes for any prompt."""

    def __init__(self, server, model, prefill):
        url = f"tcp://127.0.0.1:{server.port}"
        single = vllm.ParallelStrategy(mla_only=False, vllm_world_size=1, vllm_worker_id=0, tp_size=1, pp_size=1, n_servers=1)
        self.server = server
        self.prefill = prefill
        self.layers = [torch.zeros_like(layer) for layer in prefill]
        self._scheduler = vllm.LMCacheMPSchedulerAdapter([url], zmq.Context.instance(), model, BLOCK_TOKENS, single)
        self._worker = vllm.LMCacheMPWorkerAdapter(url, zmq.Context.instance(), model, BLOCK_TOKENS, single)
        caches = {f"layer.{number}": layer for number, layer in enumerate(self.layers)}
        self._worker.register_kv_caches(caches, layout_hints={"kv_layout": "HND"})

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._worker.shutdown()
        self._scheduler.shutdown()

    def store(self, tokens, salt=""):
        """Stores the whole chunks of a prompt, as vLLM does after a prefill."""
        for own, given in zip(self.layers, self.prefill, strict=True):
            own.copy_(given)
        request = uuid.uuid4().hex
        operation = self._operation(tokens, len(tokens) // CHUNK_TOKENS * CHUNK_TOKENS)
        self._worker.submit_store_request(request, operation, self._worker.create_recorded_event(), salt)
        wait_until(lambda: request in self._worker.get_finished({request})[0], "the store completes")
        self._scheduler.end_session(request)

    def retrieve(self, tokens, salt=""):
        """Loads the cached prefix of a prompt into an empty KV cache, checks every bit, and returns the number of chunks."""
        for layer in self.layers:
            layer.zero_()
        request = uuid.uuid4().hex
        assert self._scheduler.maybe_submit_lookup_request(request, pack_token_ids(tokens), salt), (
            "the LMCache server is unhealthy"
        )
        wait_until(lambda: self._scheduler.check_lookup_result(request) is not None, "the lookup completes")
        hit_tokens = self._scheduler.check_lookup_result(request)
        self._scheduler.cleanup_lookup_result(request)
        if hit_tokens:
            operation = self._operation(tokens, hit_tokens)
            self._worker.submit_retrieve_request(request, operation, self._worker.create_recorded_event(), salt)
            wait_until(lambda: request in self._worker.get_finished(set())[1], "the retrieve completes")
        self._scheduler.end_session(request)

        blocks = hit_tokens // BLOCK_TOKENS
        for own, given in zip(self.layers, self.prefill, strict=True):
            bits = own.view(torch.int16)
            assert torch.equal(bits[:, :blocks], given.view(torch.int16)[:, :blocks]), "the prefix has other bits"
            assert not bits[:, blocks:].any(), "more than the prefix was written"
        return hit_tokens // CHUNK_TOKENS

    def round_trip(self, tokens):
        """Stores a prompt, and returns how many of its chunks come back from Predis."""
        self.store(tokens)
        self.server.drop_l1()
        return self.retrieve(tokens)

    def _operation(self, tokens, end):
        return vllm.LoadStoreOp(pack_token_ids(tokens), [list(range(end // BLOCK_TOKENS))], 0, end)
