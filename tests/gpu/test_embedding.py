"""`predis_local.nn.Embedding` and the package's other calls, with real PyTorch tensors on the CPU."""

import copy

import pytest

import predis_local

from .local import NEEDS_TORCH, local_node, socket_of

torch = pytest.importorskip("torch", reason=NEEDS_TORCH)

from predis_local.nn import Embedding  # noqa: E402

ROWS = 1000
WIDTH = 24


@pytest.fixture
def node(lab):
    return local_node(lab).start()


@pytest.fixture
def cache(node):
    torch.manual_seed(1)
    with predis_local.Client(socket_of(node)) as cache:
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


def test_a_lookup_by_id_returns_rows_and_a_mask(cache):
    rows = torch.randn(10, 8)
    cache.put_ids("row:", torch.arange(10, dtype=torch.int32), rows)
    found, missing = map(torch.from_dlpack, cache.lookup_ids("row:", torch.tensor([9, 10, 0]), 8, torch.float32))
    assert missing.tolist() == [False, True, False]
    assert torch.equal(found[~missing], rows[[9, 0]])
