"""A stream with more entries than a collection may have while a member is below metadata version 7."""

OLD_MAX_ELEMENTS = 1 << 21


def fill_stream(client, key):
    """Creates a stream with a group, and adds more than OLD_MAX_ELEMENTS entries."""
    script = "for id = ARGV[1] + 1, ARGV[1] + 100000 do redis.call('XADD', KEYS[1], id .. '-0', 'field', id) end"
    client.xgroup_create(key, "workers", 0, mkstream=True)
    for added in range(0, OLD_MAX_ELEMENTS + 100_000, 100_000):
        client.eval(script, 1, key, added)


def assert_stream_can_be_consumed(client, key):
    entries = {f"{i}-0": {"field": str(i)} for i in range(1, 11)}
    assert client.xreadgroup("workers", "first", {key: ">"}, count=10) == [[key, list(entries.items())]]
    assert client.xack(key, "workers", *entries) == 10
    assert client.xadd(key, {"field": 1}, "9000000-0", maxlen=1_000_000, approximate=False) == "9000000-0"
    assert client.xlen(key) == 1_000_000
    assert client.xtrim(key, 900_000, approximate=False) == 100_000
