"""The description that is stored beside a table's rows. Rows are plain bytes, so another type would read as wrong numbers."""

from __future__ import annotations

import dataclasses
import json

from .client import Client
from .errors import WrongTable

_MAX_BYTES = 1024


def _key(prefix: str | bytes) -> str | bytes:
    return prefix + b"__table__" if isinstance(prefix, bytes) else f"{prefix}__table__"


@dataclasses.dataclass(frozen=True)
class Description:
    """The shape and type of a table."""

    rows: int
    width: int
    dtype: str

    def __str__(self) -> str:
        return f"{self.rows} rows of {self.width} {self.dtype}"

    def store(self, cache: Client, prefix: str) -> None:
        """Makes this the description of a table."""
        cache.put([_key(prefix)], [json.dumps(dataclasses.asdict(self)).encode()])

    def verify(self, cache: Client, prefix: str, compares_rows: bool) -> bool:
        """Returns whether a table has a description, and raises `WrongTable` if that differs from this one."""
        text = bytearray(_MAX_BYTES)
        [length] = cache.lookup_into([_key(prefix)], [text])
        if length < 0:
            return False
        remedy = f"replace the table with from_pretrained, or delete the key {_key(prefix)!r}"
        try:
            fields = json.loads(text[:length])
            stored = Description(fields["rows"], fields["width"], fields["dtype"])
        except (ValueError, TypeError, KeyError):
            raise WrongTable(f"the description of the table {prefix!r} is invalid: {remedy}") from None
        if stored != (self if compares_rows else dataclasses.replace(self, rows=stored.rows)):
            raise WrongTable(f"the table {prefix!r} has {stored}, but was opened with {self}: correct that, {remedy}")
        return True
