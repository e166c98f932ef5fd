"""A PyTorch module that takes the place of a frozen `torch.nn.Embedding`, and keeps its rows in Predis."""

from __future__ import annotations

import copy
import time
import warnings
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
import torch  # type: ignore[import-not-found]

from .client import Client
from .errors import MissingKeys
from .ids import Array
from .outages import Breaker, retry
from .tables import Description
from .tensor import DeviceTensor

# Reading the description again keeps it from being evicted, and shows when the table has been replaced.
_VERIFY_INTERVAL_S = 1.0


class Embedding(torch.nn.Module):  # type: ignore[misc]
    """Looks up row `i` under the key `prefix` + `i`. The output is on the device of the input, and has no gradient.

    Rows are stored as `dtype`, and `to()` or `half()` change only the type of the output. A cache can evict rows. If it has,
    `load` is called with the missing ids, and the rows that it returns are used and stored. Without `load`, a missing row
    raises `MissingKeys`.

    While the node is unavailable, all rows come from `load`. Without `load`, a call waits for up to the client's timeout.
    """

    def __init__(
        self,
        cache: Client,
        prefix: str,
        num_embeddings: int,
        embedding_dim: int,
        *,
        dtype: torch.dtype = torch.float32,
        padding_idx: int | None = None,
        load: Callable[[torch.Tensor], torch.Tensor] | None = None,
    ) -> None:
        super().__init__()
        self.cache = cache
        self.prefix = prefix
        self.num_embeddings = num_embeddings
        self.embedding_dim = embedding_dim
        self.stored_dtype = dtype
        # As in a frozen `torch.nn.Embedding`, the padding row is looked up like any other.
        self.padding_idx = padding_idx
        self.load = load
        # An empty buffer follows the conversions of the model that contains this module.
        self.register_buffer("_output_type", torch.empty(0, dtype=dtype), persistent=False)
        self._breaker = Breaker()
        self._verified_at: float | None = None
        self._is_described = False
        self._breaker.attempt(self._verify)

    @classmethod
    def from_pretrained(
        cls,
        cache: Client,
        prefix: str,
        embeddings: torch.nn.Embedding | torch.Tensor,
        *,
        load: Callable[[torch.Tensor], torch.Tensor] | None = None,
    ) -> Embedding:
        """Stores the rows of an embedding, or of a matrix, and returns a module that reads them."""
        if getattr(embeddings, "max_norm", None) is not None:
            raise ValueError("an embedding with max_norm changes its rows when they are read, so it is not frozen")
        weight = getattr(embeddings, "weight", embeddings)
        if weight.dim() != 2:
            raise ValueError(f"the embeddings must have 2 dimensions, got the shape {tuple(weight.shape)}")
        padding_idx = getattr(embeddings, "padding_idx", None)
        rows, width = weight.shape
        _describe(rows, width, weight.dtype).store(cache, prefix)
        module = cls(cache, prefix, rows, width, dtype=weight.dtype, padding_idx=padding_idx, load=load)
        module.store(torch.arange(rows), weight)
        return module

    def store(self, ids: torch.Tensor, rows: torch.Tensor) -> None:
        """Sets the rows of some ids."""
        self._check_shape(ids, rows)
        self._verify()
        if not self._is_described:
            self._description().store(self.cache, self.prefix)
            self._is_described = True
        rows = self._reachable(rows.detach().to(self.stored_dtype).contiguous())
        ids = ids.long().contiguous()
        self.cache.put_ids(
            self.prefix, ids if ids.device == rows.device else ids.cpu(), rows, stream=_current_stream(rows.device)
        )

    @torch.compiler.disable  # type: ignore[untyped-decorator]
    def forward(self, input: torch.Tensor) -> torch.Tensor:
        """Returns the row of each id, in a tensor with one more dimension."""
        if input.dtype not in (torch.int64, torch.int32):
            raise TypeError(f"the ids must be int64 or int32, got {input.dtype}")
        output_dtype = self._output_type.dtype
        if input.numel() == 0:
            return torch.empty((*input.shape, self.embedding_dim), dtype=output_dtype, device=input.device)
        ids = input.long().contiguous()
        if self.load is None:
            rows, missing = retry(lambda: self._look_up(ids), self.cache.timeout)
        elif (found := self._breaker.attempt(lambda: self._look_up(ids))) is not None:
            rows, missing = found
        else:
            rows = torch.empty((*ids.shape, self.embedding_dim), dtype=output_dtype, device=ids.device)
            missing = torch.ones_like(ids, dtype=torch.bool)
        if missing is not None:
            rows[missing] = self._load_missing(ids, missing).to(ids.device, output_dtype)
        return rows

    def extra_repr(self) -> str:
        """Describes the module in a printed model."""
        return f"{self.num_embeddings}, {self.embedding_dim}, prefix={self.prefix!r}"

    def _check_shape(self, ids: torch.Tensor, rows: torch.Tensor) -> None:
        if rows.shape != (*ids.shape, self.embedding_dim):
            raise ValueError(f"expected rows of the shape {(*ids.shape, self.embedding_dim)}, got {tuple(rows.shape)}")

    def _description(self) -> Description:
        return _describe(self.num_embeddings, self.embedding_dim, self.stored_dtype)

    def _verify(self) -> None:
        """Compares the stored description with this module, unless that was done recently."""
        if self._verified_at is None or time.monotonic() - self._verified_at >= _VERIFY_INTERVAL_S:
            # A table may grow while it is in use.
            self._is_described = self._description().verify(self.cache, self.prefix, compares_rows=self._verified_at is None)
            self._verified_at = time.monotonic()

    def _reachable(self, tensor: torch.Tensor) -> torch.Tensor:
        """Moves a tensor to the host if it is on another GPU than the ring."""
        return tensor if self.cache.device in ("cpu", str(tensor.device)) else tensor.cpu()

    def _look_up(self, ids: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor | None]:
        """Returns the rows, and a mask if any is missing."""
        self._verify()
        sent = self._reachable(ids)
        # The rows are read as bytes, because NumPy lacks some of PyTorch's types.
        row_bytes = self.embedding_dim * self.stored_dtype.itemsize
        result = self.cache.lookup_ids(self.prefix, sent, row_bytes, stream=_current_stream(sent.device))
        # The copies free the ring, so the caller can keep any number of outputs.
        rows = _take(result.rows, sent.device).view(self.stored_dtype).to(ids.device, self._output_type.dtype, copy=True)
        return rows, _take(result.missing, sent.device).to(ids.device, copy=True) if result.missing_count else None

    def _load_missing(self, ids: torch.Tensor, missing: torch.Tensor) -> torch.Tensor:
        """Returns the rows of `ids[missing]`."""
        wanted, positions = ids[missing].unique(return_inverse=True)
        for extreme in (int(wanted[0]), int(wanted[-1])):
            if not 0 <= extreme < self.num_embeddings:
                raise IndexError(f"the id {extreme} is out of range for {self.num_embeddings} embeddings")
        if self.load is None:
            first = f"{self.prefix}{int(wanted[0])}"
            message = f"{len(wanted)} rows are not in the cache, first {first!r}: store them, or pass load="
            raise MissingKeys(message, missing.flatten().nonzero().flatten().cpu().numpy())
        rows = self.load(wanted).detach().to(self.stored_dtype)
        self._check_shape(wanted, rows)
        self._breaker.attempt(lambda: self.store(wanted, rows))
        return rows[positions.to(rows.device)]

    def _load_from_state_dict(self, state_dict: Mapping[str, Any], prefix: str, *arguments: Any) -> None:
        """Stores the `weight` of a checkpoint that was saved with a `torch.nn.Embedding` in this place."""
        key = f"{prefix}weight"
        if key in state_dict:
            self.store(torch.arange(self.num_embeddings), state_dict[key])
        super()._load_from_state_dict({name: value for name, value in state_dict.items() if name != key}, prefix, *arguments)

    def __getattr__(self, name: str) -> Any:
        if name == "weight" and name not in self._parameters:
            raise AttributeError(
                f"this embedding has no weight, because its rows are in Predis under {self.prefix!r}: "
                "call it with ids to read rows, and store() to write them"
            )
        return super().__getattr__(name)

    def __getstate__(self) -> dict[str, Any]:
        """Saves where the rows are, but not the rows."""
        state = {**super().__getstate__(), "_breaker": Breaker(), "_verified_at": None}
        if "<" in getattr(self.load, "__qualname__", ""):
            warnings.warn("a lambda or a local function cannot be saved: set load again on the loaded module", stacklevel=2)
            state["load"] = None
        return state

    def __copy__(self) -> Embedding:
        """Unlike a pickle, a copy keeps any `load`."""
        duplicate = object.__new__(type(self))
        duplicate.__dict__.update(self.__dict__)
        return duplicate

    def __deepcopy__(self, memo: dict[int, Any]) -> Embedding:
        """Copies the module, but shares its client."""
        memo[id(self.cache)] = self.cache
        duplicate = memo[id(self)] = object.__new__(type(self))
        duplicate.__dict__.update(copy.deepcopy(self.__dict__, memo))
        return duplicate


def _describe(rows: int, width: int, dtype: torch.dtype) -> Description:
    return Description(int(rows), int(width), str(dtype).removeprefix("torch."))


def _take(result: Array, device: torch.device) -> torch.Tensor:
    """Returns a result for ids on `device`. For the host, the client downloads it, because PyTorch may lack CUDA."""
    if isinstance(result, DeviceTensor) and device.type == "cuda":
        return torch.from_dlpack(result)
    return torch.from_numpy(np.asarray(result))


def _current_stream(device: torch.device) -> torch.cuda.Stream | None:
    return torch.cuda.current_stream(device) if device.type == "cuda" else None
