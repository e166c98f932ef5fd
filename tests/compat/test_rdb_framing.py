"""`predis ctl import` accepts the bytes that tools leave around an RDB file, and replays commands after it."""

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


def test_the_commands_after_an_rdb_preamble_are_imported(lab):
    node = lab.node("server").start()
    path = lab.directory / "framed.rdb"
    path.write_bytes(RDB + encode("APPEND", "k", "+newer"))
    node.ctl("import", path)
    assert node.client.get("k") == "v+newer"
