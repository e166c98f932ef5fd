"""`predis ctl import` accepts the bytes that tools leave around an RDB file, but not commands after it."""

import pytest

from lab import encode

# The key `k` with the value `v`. A checksum of zero is not verified.
RDB = b"REDIS0009\xfe\0\0\1k\1v\xff" + bytes(8)
# Delimits a diskless transfer.
MARK = b"0123456789abcdefabcd" * 2
FRAMED = {"end-mark": RDB + MARK, "both-marks": b"$EOF:" + MARK + b"\r\n" + RDB + MARK, "padding": RDB + bytes(500)}


@pytest.mark.parametrize("framing", FRAMED)
def test_a_framed_file_is_imported(lab, framing):
    node = lab.node("server").start()
    path = lab.directory / "framed.rdb"
    path.write_bytes(FRAMED[framing])
    node.ctl("import", path)
    assert node.client.get("k") == "v"


def test_an_append_only_file_with_an_rdb_preamble_is_rejected(lab):
    node = lab.node("server").start()
    path = lab.directory / "framed.rdb"
    path.write_bytes(RDB + encode("SET", "k", "newer"))
    with pytest.raises(ChildProcessError, match="append-only file"):
        node.ctl("import", path)
    assert node.client.dbsize() == 0
