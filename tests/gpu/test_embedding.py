"""`predis_local.nn.Embedding` and the package's other calls, with real PyTorch tensors on the CPU."""

import copy
import io
import signal
import threading

import pytest

import predis_local
from harness import wait_until

from .local import NEEDS_TORCH, local_node, socket_of

torch = pytest.importorskip("torch", reason=NEEDS_TORCH)

from predis_local.nn import Embedding  # noqa: E402

ROWS = 1000
WIDTH = 24


@pytest.fixture(params=["host", pytest.param("device", marks=pytest.mark.root)])
def node(lab, request):
    if request.param == "host":
        return local_node(lab).start()
    request.getfixturevalue("emulated_driver")
    return local_node(lab, "--device", "cuda:0", "--device-memory", "512mb").start()


@pytest.fixture
def cache(node):
    torch.manual_seed(1)
    with predis_local.Client(socket_of(node), host=False) as cache:
        yield cache


@pytest.mark.parametrize("dtype", [torch.float32, torch.float16, torch.bfloat16, torch.float64], ids=str)
def test_the_output_equals_that_of_torch_for_any_shape_and_layout(cache, dtype):
    original = torch.nn.Embedding(ROWS, WIDTH, padding_idx=3, dtype=dtype).requires_grad_(False)
    cached = Embedding.from_pretrained(cache, "item:", original)
    assert (cached.num_embeddings, cached.embedding_dim, cached.padding_idx) == (ROWS, WIDTH, 3)
    ids = torch.randint(ROWS, (4, 6, 5))
    views = [ids.permute(2, 0, 1), ids[:, ::2], ids[0, 0, 0], ids[:0], ids[0, 0, :1].expand(7)]
    for given in [ids, ids.int(), *views, torch.arange(ROWS)]:
        torch.testing.assert_close(cached(given), original(given), rtol=0, atol=0)


def test_outputs_stay_valid_after_the_ring_has_wrapped(cache):
    weight = torch.randn(ROWS, WIDTH, dtype=torch.float64)
    cached = Embedding.from_pretrained(cache, "item:", weight)
    ids = torch.randint(ROWS, (20_000,))
    outputs = [cached(ids) for _ in range(30)]
    assert all(torch.equal(output, weight[ids]) for output in outputs)


def test_invalid_arguments_are_rejected(cache):
    cached = Embedding.from_pretrained(cache, "item:", torch.randn(ROWS, WIDTH))
    for wrong in (-1, ROWS):
        with pytest.raises(IndexError, match=f"id {wrong} "):
            cached(torch.tensor([1, wrong]))
    with pytest.raises(TypeError, match="int64 or int32"):
        cached(torch.zeros(2))
    with pytest.raises(ValueError, match="max_norm"):
        Embedding.from_pretrained(cache, "other:", torch.nn.Embedding(4, 4, max_norm=1.0))
    with pytest.raises(predis_local.WrongSize, match="item:"):
        Embedding(cache, "item:", ROWS, 8)(torch.tensor([1]))


def test_a_model_can_be_trained_copied_compiled_and_loaded(node, cache):
    layers = [torch.nn.Embedding(ROWS, WIDTH).requires_grad_(False), torch.nn.Flatten(), torch.nn.Linear(3 * WIDTH, 1)]
    original = torch.nn.Sequential(*layers)
    cached = copy.deepcopy(original)
    cached[0] = Embedding.from_pretrained(cache, "item:", original[0])
    ids = torch.randint(ROWS, (64, 3))
    targets = torch.randn(64, 1)
    for model in (original, cached):
        optimizer = torch.optim.SGD(model[2].parameters(), lr=0.05)
        for _ in range(20):
            optimizer.zero_grad()
            torch.nn.functional.mse_loss(model(ids), targets).backward()
            optimizer.step()
    assert torch.equal(cached[2].weight, original[2].weight)

    assert torch.equal(copy.deepcopy(cached).double()(ids), copy.deepcopy(original).double()(ids))
    with torch.inference_mode():
        assert torch.equal(cached(ids), original(ids))
    assert torch.equal(torch.compile(cached, backend="eager")(ids), original(ids))

    assert list(cached.state_dict()) == ["2.weight", "2.bias"]
    node.client.flushall()
    cached.load_state_dict(original.state_dict())
    assert torch.equal(cached(ids), original(ids))


def test_missing_rows_raise_an_error_or_are_loaded_once(node, cache):
    weight = torch.randn(ROWS, WIDTH)
    ids = torch.tensor([[5, 7, 9], [9, 1, 5]])
    strict = Embedding.from_pretrained(cache, "item:", weight)
    node.client.delete("item:5", "item:9")
    with pytest.raises(predis_local.MissingKeys, match="2 rows are not in the cache, first 'item:5'"):
        strict(ids)

    loaded = []

    def load(missing):
        loaded.append(missing.tolist())
        return weight[missing]

    loading = Embedding(cache, "item:", ROWS, WIDTH, load=load)
    for module in (loading, loading, strict):
        assert torch.equal(module(ids), weight[ids])
    assert loaded == [[5, 9]]


def test_bfloat16_and_strided_tensors_come_back_unchanged(cache):
    blocks = torch.randn(3, 2, 256, 2048).bfloat16()
    cache.put(["a", "b", "c"], blocks)
    cache.put(["strided"], [blocks[0].transpose(1, 2)])
    out = torch.zeros_like(blocks)
    transposed = torch.zeros(2, 2048, 256, dtype=torch.bfloat16)
    assert cache.lookup_into(["c", "none", "a", "strided"], [*out, transposed]).tolist() == [2 << 20, -1, 2 << 20, 2 << 20]
    assert torch.equal(out[[2, 0]], blocks[[0, 2]])
    assert not out[1].any()
    assert torch.equal(transposed, blocks[0].transpose(1, 2))


def test_a_lookup_by_id_returns_rows_and_a_mask(node):
    # A PyTorch without CUDA gets its results on the host by default. One with CUDA does not run on the emulator.
    cache = predis_local.Client(socket_of(node), host=None if torch.version.cuda is None else True)
    rows = torch.randn(10, 8)
    cache.put_ids("row:", torch.arange(10, dtype=torch.int32), rows)
    found, missing = map(torch.from_dlpack, cache.lookup_ids("row:", torch.tensor([9, 10, 0]), 8, torch.float32))
    assert missing.tolist() == [False, True, False]
    assert torch.equal(found[~missing], rows[[9, 0]])


def test_a_table_opens_only_with_its_own_type_and_size(node, cache):
    weight = torch.randn(ROWS, WIDTH).half()
    ids = torch.arange(3)
    running = Embedding.from_pretrained(cache, "item:", weight)
    for rows, width, dtype in [(ROWS, WIDTH, torch.bfloat16), (ROWS, WIDTH // 2, torch.float32), (ROWS + 1, WIDTH, torch.half)]:
        with pytest.raises(predis_local.WrongTable, match="has 1000 rows of 24 float16"):
            Embedding(cache, "item:", rows, width, dtype=dtype)
    node.client.set("item:__table__", "[]")
    with pytest.raises(predis_local.WrongTable, match="invalid"):
        Embedding(cache, "item:", ROWS, WIDTH, dtype=torch.half)
    node.client.delete("item:__table__")
    assert torch.equal(Embedding(cache, "item:", ROWS + 1, WIDTH, dtype=torch.half)(ids), weight[ids])

    Embedding.from_pretrained(cache, "item:", weight.bfloat16())
    with pytest.raises(predis_local.WrongTable, match="has 1000 rows of 24 bfloat16"):
        wait_until(lambda: running(ids) is None, "a running module has noticed the new table")


def test_a_saved_model_loads_without_the_node_and_connects_when_it_is_used(node, cache):
    weight = torch.randn(ROWS, WIDTH)
    model = torch.nn.Sequential(Embedding.from_pretrained(cache, "item:", weight, load=lambda ids: weight[ids]))
    with pytest.raises(AttributeError, match="its rows are in Predis"):
        _ = model[0].weight
    file = io.BytesIO()
    with pytest.warns(UserWarning, match="set load again"):
        torch.save(model, file)
    node.stop()
    loaded = torch.load(io.BytesIO(file.getvalue()), weights_only=False)
    node.start()
    assert torch.equal(loaded(torch.arange(ROWS)), weight)


def test_forked_workers_of_a_data_loader_use_the_module(cache):
    weight = torch.randn(ROWS, WIDTH)
    cached = Embedding.from_pretrained(cache, "item:", weight)
    options = {"num_workers": 2, "multiprocessing_context": "fork", "collate_fn": lambda ids: cached(torch.tensor(ids))}
    assert torch.equal(torch.cat(list(torch.utils.data.DataLoader(range(ROWS), 50, **options))), weight)
    assert torch.equal(cached(torch.arange(ROWS)), weight)


def test_a_node_that_hangs_and_never_returns_is_bypassed_or_reported(node):
    weight = torch.randn(ROWS, WIDTH)
    ids = torch.tensor([[3, 1], [3, 2]])
    strict = Embedding.from_pretrained(predis_local.Client(socket_of(node), timeout=3), "item:", weight)
    loading = Embedding(strict.cache, "item:", ROWS, WIDTH, load=lambda ids: weight[ids])
    node.process.send_signal(signal.SIGSTOP)
    assert all(torch.equal(loading(given), weight[given]) for given in 100 * [ids, ids[0, 0]])
    node.kill()
    with pytest.raises(ConnectionError, match="no node at"):
        strict(ids)


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_a_language_model_generates_the_same_tokens_while_its_node_restarts(node, ending):
    """A node that stops saves its rows, so the module needs `load` only if it is killed."""
    transformers = pytest.importorskip("transformers", reason=NEEDS_TORCH)
    model = transformers.AutoModelForCausalLM.from_pretrained("distilbert/distilgpt2").requires_grad_(False)
    prompt = transformers.AutoTokenizer.from_pretrained("distilbert/distilgpt2")("A cache is", return_tensors="pt")

    def generate():
        return model.generate(**prompt, max_new_tokens=20, do_sample=False, pad_token_id=0).tolist()

    expected = generate()
    original = model.get_input_embeddings()
    cache = predis_local.Client(socket_of(node))
    model.set_input_embeddings(Embedding.from_pretrained(cache, "token:", original, load=original if ending == "kill" else None))
    restart = threading.Timer(0.2, lambda: (getattr(node, ending)(), node.start()))
    restart.start()
    while restart.is_alive():
        assert generate() == expected

    def uses_the_node():
        hits = node.client.info("stats")["keyspace_hits"]
        assert generate() == expected
        return node.client.info("stats")["keyspace_hits"] >= hits + 20

    wait_until(uses_the_node, "the rows come from the node again")
