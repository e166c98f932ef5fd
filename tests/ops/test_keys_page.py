"""The Keys page lists every key and shows every value, whatever its bytes and its size."""

import pytest

from harness import wait_until
from harness.browser import check_appearance
from harness.ops import Ops
from lab import Resp

from .clusters import small_cluster
from .keys import (
    BINARY_KEY,
    HOSTILE_KEYS,
    MANY,
    MARKUP,
    execute,
    read_all,
    scan_all,
    value_card,
    value_text,
    visit_keys,
    write_keys,
)


def names(keys):
    return [key["key"]["text"] for key in keys]


def value_rows(page):
    return [row.locator("td").all_text_contents() for row in value_card(page).locator(".value-page tbody tr").all()]


@pytest.fixture(scope="module")
def cluster(module_lab):
    cluster = small_cluster(module_lab)
    write_keys(cluster[0])
    return cluster


@pytest.fixture(scope="module")
def ops(module_lab, cluster):
    return Ops(module_lab, cluster[0]).start()


@pytest.fixture
def client(cluster):
    return cluster[0].client


def test_paging_returns_every_key_once(ops, client):
    listed = names(scan_all(ops))
    assert len(listed) == len(set(listed)) == client.dbsize()
    assert set(HOSTILE_KEYS.values()) <= set(listed)
    assert ops.api.json("/api/keys/keyspace")["databases"] == [{"db": 0, "keys": len(listed)}, {"db": 3, "keys": 1}]


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ({"pattern": "user:299?"}, {f"user:299{digit}" for digit in range(10)}),
        ({"pattern": r"\x00\xff*"}, {HOSTILE_KEYS[BINARY_KEY]}),
        ({"pattern": r"*\**"}, {"a&key=b#c%41+d?/../*[x]"}),
        ({"pattern": "user:7"}, {"user:7"}),
        ({"pattern": "user:7", "type": "hash"}, set()),
        ({"type": "zset"}, {"zset", "many:zset"}),
        ({"db": 3}, {"elsewhere"}),
    ],
)
def test_a_search_finds_the_matching_keys(ops, query, expected):
    assert set(names(scan_all(ops, **query))) == expected


def test_a_key_is_listed_with_its_size_and_ttl(ops, client):
    ttl_before_ms = client.pttl("json")
    (listed,) = scan_all(ops, pattern="json")
    assert ttl_before_ms >= listed["ttl_ms"] >= client.pttl("json")
    assert listed["memory_bytes"] == client.memory_usage("json")


def test_paging_returns_every_element_once(ops):
    def texts(key):
        return [element["value"]["text"] for element in read_all(ops, key)]

    numbers = [str(number) for number in range(MANY)]
    members = [f"m{number}" for number in numbers]
    assert texts("many:list") == numbers
    assert texts("many:zset") == members
    assert sorted(texts("many:set")) == sorted(members)
    assert sorted(texts("many:hash")) == sorted(numbers)
    assert len(read_all(ops, "many:hash", match="m1999*")) == 11
    ids = [f"{number}-1" for number in range(1, 451)]
    assert [entry["id"] for entry in read_all(ops, "many:stream", reverse="false")] == ids
    assert [entry["id"] for entry in read_all(ops, "many:stream", reverse="true")] == ids[::-1]


@pytest.mark.parametrize(
    "query", ["?db=16", "?db=x", "?type=x", "?cursor=-1", "/value", "/value?key=list&at=-1", "/value?key=stream&at=x"]
)
def test_a_bad_query_is_rejected_with_a_message(ops, query):
    reply = ops.api.get(f"/api/keys{query}")
    assert reply.status == 400 and reply.text


@pytest.mark.parametrize("key", ["list", "zset", "json"])
def test_a_position_beyond_the_end_has_no_next_page(ops, key):
    assert ops.api.json("/api/keys/value", key=key, at=2**64 - 1)["next"] is None


def test_browsing_counts_neither_as_a_miss_nor_as_an_access(ops, client):
    def misses():
        return [line for line in execute(ops.api, "INFO stats", node="*").splitlines() if line.startswith("keyspace_misses")]

    execute(ops.api, "CONFIG SET maxmemory-policy allkeys-lru", confirmed=True)
    client.set("idle", "x")
    wait_until(lambda: client.object("idletime", "idle") in range(2, 60), "the key is idle")
    before = misses()
    assert ops.api.json("/api/keys/value", key="idle")
    assert scan_all(ops, pattern="idl*")
    assert ops.api.json("/api/keys/value", key="missing") is None
    assert not scan_all(ops, pattern="missing")
    assert client.object("idletime", "idle") >= 2
    assert before and misses() == before


def test_any_key_opens_by_a_click_and_by_its_url(ops, browser):
    for key, text in HOSTILE_KEYS.items():
        if key:
            visit_keys(browser, ops, pattern="".join(f"\\x{byte:02x}" for byte in key))
            browser.locator(".key-list tbody a").click()
        else:
            visit_keys(browser, ops, key="")
        browser.locator("[data-fact=Slot]").wait_for()
        browser.reload()
        browser.get_by_role("button", name="Hex").click()
        assert bytes.fromhex("".join(line[10:58] for line in value_text(browser).splitlines())) == key + b" value"
        assert value_card(browser).locator("h2 .key-name").text_content() == (text or "empty")


@pytest.mark.parametrize(
    ("key", "rows"),
    [
        ("list", [["0", MARKUP], ["1", "empty"], ["2", "two\nlines"]]),
        ("set", [[MARKUP]]),
        ("zset", [["0", MARKUP, "-inf"], ["1", "b", "1.5"]]),
        ("stream", [["1-1", MARKUP + MARKUP], ["2-1", "fv"]]),
        ("hash", [[MARKUP, r"\xff\x00", "–"], ["session", "x", "100 days"]]),
    ],
)
def test_a_collection_is_shown_as_text(ops, browser, key, rows):
    visit_keys(browser, ops, key=key, pattern=key)
    assert sorted(value_rows(browser)) == rows
    check_appearance(browser, f"keys-{key}")


def test_a_stream_shows_its_consumer_groups(ops, browser):
    visit_keys(browser, ops, key="stream")
    assert value_card(browser).get_by_label("Consumer groups").locator("td").all_text_contents() == [MARKUP, "1", "1", "1", "1-1"]


def test_a_string_is_shown_in_the_form_that_suits_it(ops, browser):
    visit_keys(browser, ops, key="json")
    assert '\n  "id": 12345678901234567890,\n' in value_text(browser)
    assert MARKUP in value_text(browser)
    check_appearance(browser, "keys-json")
    visit_keys(browser, ops, key="deep")
    assert len(value_text(browser)) < 200_000
    visit_keys(browser, ops, key="binary")
    assert browser.inner_text("[aria-pressed=true]") == "Hex"
    check_appearance(browser, "keys-binary")
    visit_keys(browser, ops, key="visitors")
    assert "about 50" in browser.inner_text("[data-fact='Distinct elements']")
    visit_keys(browser, ops, key="elsewhere", db=3)
    assert value_text(browser) == "in database 3"


def test_buttons_and_the_keyboard_move_through_elements_and_keys(ops, browser):
    visit_keys(browser, ops, key="many:hash", pattern="user:*")
    first = value_rows(browser)[0]
    browser.get_by_role("button", name="Next", exact=True).click()
    assert value_rows(browser)[0] != first
    browser.get_by_role("button", name="Previous").click()
    assert value_rows(browser)[0] == first

    links = browser.locator(".key-list tbody a")
    count = links.count()
    browser.get_by_role("button", name="Load more").click()
    links.nth(count).wait_for()
    links.first.press("ArrowDown")
    browser.keyboard.press("Enter")
    assert value_card(browser).locator("h2").inner_text().startswith("user:")


def test_a_hot_binary_key_links_to_its_value(cluster, ops, browser):
    def is_hot_after_reads():
        with Resp(cluster[0].port, 60) as client:
            client.pipeline([("GET", BINARY_KEY)] * 10_000)
        return any(hot["key"] == HOSTILE_KEYS[BINARY_KEY] for hot in ops.api.json("/api/keys/hot")["hot"])

    wait_until(is_hot_after_reads, "the key is hot")
    visit_keys(browser, ops, tab="hot")
    check_appearance(browser, "keys-hot")
    wait_until(is_hot_after_reads, "the key is still hot")
    browser.get_by_role("table", name="Hot keys").get_by_role("link", name=HOSTILE_KEYS[BINARY_KEY]).click()
    assert browser.inner_text("[data-fact=Bytes] dd") == str(len(BINARY_KEY + b" value"))


def test_a_scan_during_a_failover_is_complete(lab):
    cluster = small_cluster(lab)
    write_keys(cluster[0])
    ops = Ops(lab, cluster[0]).start()
    cluster.settle()
    cluster[2].kill()
    assert len(scan_all(ops, pattern="user:*")) == 3000


def test_huge_values_cost_the_console_little_memory(lab):
    server = lab.standalone("--save", "")
    write_keys(server)
    ops = Ops(lab, server).start()
    assert len(scan_all(ops)) == server.client.dbsize()
    before = ops.memory_bytes("VmRSS")

    size = 512 << 20
    server.client.setrange("huge", size - 3, "end")
    end = ops.api.json("/api/keys/value", key="huge", at=size - 4)
    assert (end["length"], end["text"]) == (size, r"\x00end")
    assert execute(ops.api, "GET huge").endswith("more bytes)")
    server.client.delete("huge")
    server.client.rpush("wide", b"\xff" * (120 << 20), "after")
    assert [element["value"]["size_bytes"] for element in read_all(ops, "wide")] == [120 << 20, 5]
    assert execute(ops.api, "HGETALL many:hash").endswith("more elements)")

    peak = ops.memory_bytes("VmHWM")
    assert peak - before < 20 << 20
    assert peak < 100_000_000


def test_a_json_document_is_formatted_and_a_long_one_has_pages(ops, client, browser):
    client.json().set("document", "$", {"html": MARKUP, "list": [1.0]})
    client.json().set("document:long", "$", "x" * 300_000 + "end")
    try:
        assert len(scan_all(ops, type="ReJSON-RL")) == 2
        visit_keys(browser, ops, key="document")
        assert browser.locator(".json-name").all_text_contents() == ['"html"', '"list"']
        assert "1.0" in value_text(browser)
        last_page = ops.api.json("/api/keys/value", key="document:long", at=300_000)
        assert (last_page["length"], last_page["text"], last_page["next"]) == (300_005, 'xend"', None)
    finally:
        client.delete("document", "document:long")
