"""What can go wrong with a look-up."""


class Error(Exception):
    """The node or the GPU's driver refused, in these words."""


class MissingKeys(Error, LookupError):
    """Keys hold no string; `indexes` says which."""

    def __init__(self, message: str, indexes=()):
        super().__init__(message)
        self.indexes = indexes


class WrongSize(Error, ValueError):
    """The key of an id holds a string that is not exactly one row."""


class WrongTable(WrongSize):
    """A table was stored with another shape or type."""


class GpuUnusable(Error):
    """This process cannot open a ring on the node's GPU."""


class RingFull(Error):
    """Tensors that are still alive leave no room for another."""
