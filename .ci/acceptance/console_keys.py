"""The Keys and Slow log pages in a browser: hostile keys, values of every type, the command line, roles and tenants.

console.py runs `keys`, `keys_secured` and `keys_standalone`.
"""

import contextlib
import json
import pathlib
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Mapping
from typing import Any

# mypy: disable-error-code="import-not-found"
from playwright.sync_api import Locator, Page

import lab
from console_lab import browse, look, program
from exporters import begin, start
from secured import Secured

MARKUP = "</td><img src=x onerror=alert(1)>"
# Each key, and the text with which the console shows and addresses it.
HOSTILE_KEYS = {
    MARKUP.encode(): MARKUP,
    b"": "",
    b" padded ": r"\x20padded\x20",
    b"\x00\xff\r\n+OK\x1b[2J": r"\x00\xff\r\n+OK\x1b[2J",
    rb"back\x41slash": r"back\\x41slash",
    b"a&key=b#c%41+d?/../*[x]": "a&key=b#c%41+d?/../*[x]",
    "日本語\u202egnp.exe".encode(): r"日本語\xe2\x80\xaegnp.exe",
    b"\"quoted\" 'twice'": "\"quoted\" 'twice'",
}
HUGE_BYTES = 512 << 20
MANY = 20_000


class Console(lab.Process):
    """A `predis ops` process and its JSON API."""

    def __init__(self, predis: str, port: int, folder: pathlib.Path, grpc_port: int, more: tuple[object, ...] = ()) -> None:
        self.url = f"http://127.0.0.1:{port}"
        args = ["ops", "--addr", f"127.0.0.1:{grpc_port}", "--listen", f"127.0.0.1:{port}", "--every", "1s"]
        super().__init__(predis, [*args, "--state", folder / f"ops-{port}.json", *more], folder / f"ops-{port}.log")

    def request(self, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> tuple[int, Any]:
        """Returns the status, and the JSON reply or the error message."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"content-type": "application/json", **(headers or {})})
        try:
            with urllib.request.urlopen(request, timeout=30) as response:
                return response.status, json.load(response)
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def get(self, path: str, **query: object) -> Any:
        """Returns the reply to a request that must succeed."""
        status, reply = self.request(f"{path}?{urllib.parse.urlencode(query)}")
        if status != 200:
            raise lab.Failed(f"{path} {query}: {status} {reply}")
        return reply

    def command(self, line: str, **more: object) -> Any:
        """Executes a line of the command line."""
        status, reply = self.request("/api/keys/command", {"line": line, **more})
        if status != 200:
            raise lab.Failed(f"{line}: {status} {reply}")
        return reply

    def wait_for_poll(self, headers: Mapping[str, str] | None = None) -> None:
        """Waits until the console has seen the cluster."""
        lab.until("the first poll", 30, lambda: "default" in self.request("/api/keys/tenants", headers=headers)[1], 0.2)

    def open(self, page: Page, path: str, **query: object) -> None:
        """Loads a page, and waits for its data."""
        page.goto(f"{self.url}{path}?{urllib.parse.urlencode(query)}")
        page.wait_for_selector("main:not([aria-busy])")


def value_card(page: Page) -> Locator:
    """Returns the card with the selected key's value, once it has loaded."""
    card = page.locator(".key-value:not([aria-busy])")
    card.wait_for()
    return card


def value_rows(page: Page) -> list[list[str]]:
    """Returns the cells of the collection that is shown."""
    rows = value_card(page).locator(".value-page tbody tr").all()
    return [row.locator("td").all_text_contents() for row in rows]


def type_command(page: Page, line: str) -> str:
    """Executes a line in the browser's command line, and returns the reply."""
    count = page.locator(".output").count()
    page.get_by_label("Command", exact=True).fill(line)
    page.keyboard.press("Enter")
    return str(page.locator(".output").nth(count).locator("pre").inner_text())


def fill(client: lab.Resp) -> None:
    """Writes keys of every type."""
    commands: list[tuple[object, ...]] = [("SET", key, key + b" value") for key in HOSTILE_KEYS]
    commands += [("SET", f"user:{number}", number) for number in range(3000)]
    commands += [
        ("SET", "json", f'{{"id":12345678901234567890,"html":"{MARKUP}","list":[1,{{}}]}}', "EX", 7200),
        ("SET", "deep", "[" * 2000 + "]" * 2000),
        ("SET", "binary", bytes(range(256))),
        ("SET", "k" * 100_000, "a long name"),
        ("HSET", "hash", MARKUP, b"\xff\x00", "session", "x"),
        ("HEXPIRE", "hash", 100 * 86_400, "FIELDS", 1, "session"),
        ("RPUSH", "list", MARKUP, "", "two\nlines"),
        ("SADD", "set", MARKUP),
        ("ZADD", "zset", "-inf", MARKUP, 1.5, "b"),
        ("XADD", "stream", "1-1", MARKUP, MARKUP),
        ("XADD", "stream", "2-1", "f", "v"),
        ("XGROUP", "CREATE", "stream", MARKUP, 0),
        ("XREADGROUP", "GROUP", MARKUP, "worker", "COUNT", 1, "STREAMS", "stream", ">"),
        ("PFADD", "visitors", *range(50)),
        ("RPUSH", "many:list", *range(MANY)),
        ("SADD", "many:set", *(f"m{number}" for number in range(MANY))),
        ("HSET", "many:hash", *(word for number in range(MANY) for word in (f"m{number}", number))),
        ("ZADD", "many:zset", *(word for number in range(MANY) for word in (number, f"m{number}"))),
        *(("XADD", "many:stream", f"{number}-1", "n", number) for number in range(1, 451)),
        ("SELECT", 3),
        ("SET", "elsewhere", "in database 3"),
        ("SELECT", 0),
    ]
    for offset in range(0, len(commands), 200):
        if errors := [reply for reply in client.pipeline(commands[offset : offset + 200]) if isinstance(reply, lab.RespError)]:
            raise lab.Failed(f"cannot write the keys: {errors[0]}")


def scan_all(console: Console, **query: object) -> list[Any]:
    """Returns the keys of all pages of a search."""
    keys, cursor = [], "0"
    while cursor is not None:
        reply = console.get("/api/keys", cursor=cursor, **query)
        keys += reply["keys"]
        cursor = reply["cursor"]
    return keys


def read_all(console: Console, key: str, **query: object) -> list[Any]:
    """Returns the elements or entries of all pages of a value."""
    reply = console.get("/api/keys/value", key=key, **query)
    items = reply.get("elements", reply.get("entries"))
    while reply["next"] is not None:
        reply = console.get("/api/keys/value", key=key, at=reply["next"], **query)
        items += reply.get("elements", reply.get("entries"))
    return list(items)


def check_paging(checks: lab.Checks, console: Console, client: lab.Resp) -> None:
    """Paging returns every key and every element exactly once."""
    names = [key["key"]["text"] for key in scan_all(console)]
    size = client.call("DBSIZE")
    checks.that(len(names) == len(set(names)) == size, f"{len(names)} keys are listed, and DBSIZE is {size}")
    checks.that(set(HOSTILE_KEYS.values()) <= set(names), "a hostile key is missing from the list")
    databases = console.get("/api/keys/keyspace")["databases"]
    checks.that(databases == [{"db": 0, "keys": size}, {"db": 3, "keys": 1}], f"databases: {databases}")
    searches: list[tuple[dict[str, object], set[str]]] = [
        ({"pattern": "user:299?"}, {f"user:299{digit}" for digit in range(10)}),
        ({"pattern": r"\x00\xff*"}, {r"\x00\xff\r\n+OK\x1b[2J"}),
        ({"pattern": r"*\**"}, {"a&key=b#c%41+d?/../*[x]"}),
        ({"pattern": "user:7"}, {"user:7"}),
        ({"pattern": "user:7", "type": "hash"}, set()),
        ({"type": "zset"}, {"zset", "many:zset"}),
        ({"db": 3}, {"elsewhere"}),
    ]
    for query, expected in searches:
        found = {key["key"]["text"] for key in scan_all(console, **query)}
        checks.that(found == expected, f"{query} finds {sorted(found)[:12]}")
    [listed] = scan_all(console, pattern="json")
    checks.that(listed["memory_bytes"] == client.call("MEMORY", "USAGE", "json"), f"the size of json: {listed}")
    checks.that(0 <= listed["ttl_ms"] - client.call("PTTL", "json") < 5000, f"the TTL of json: {listed}")

    members = [f"m{number}" for number in range(MANY)]
    texts = {
        kind: [item["value"]["text"] for item in read_all(console, f"many:{kind}")] for kind in ("list", "set", "hash", "zset")
    }
    checks.that(texts["list"] == [str(number) for number in range(MANY)], "the pages of a list")
    checks.that(texts["zset"] == members, "the pages of a sorted set")
    checks.that(sorted(texts["set"]) == sorted(members), "the pages of a set")
    checks.that(sorted(map(int, texts["hash"])) == list(range(MANY)), "the pages of a hash")
    checks.that(len(read_all(console, "many:hash", match="m1999*")) == 11, "a search within a hash")
    ids = [f"{number}-1" for number in range(1, 451)]
    for reverse, expected_ids in (("false", ids), ("true", ids[::-1])):
        found_ids = [entry["id"] for entry in read_all(console, "many:stream", reverse=reverse)]
        checks.that(found_ids == expected_ids, f"the pages of a stream, reverse={reverse}")

    for path in ("?db=16", "?db=x", "?type=x", "?cursor=-1", "/value", "/value?key=list&at=-1", "/value?key=stream&at=x"):
        status, message = console.request(f"/api/keys{path}")
        checks.that(status == 400 and message, f"{path}: {status} {message}")
    for key in ("list", "zset", "json"):
        checks.that(console.get("/api/keys/value", key=key, at=2**64 - 1)["next"] is None, f"a position beyond the end of {key}")


def check_no_trace(checks: lab.Checks, console: Console, client: lab.Resp) -> None:
    """Browsing counts no miss, and is no access for eviction."""

    def misses() -> list[str]:
        replies = console.command("INFO stats", node="*")["text"].splitlines()
        return [line for line in replies if line.startswith("keyspace_misses")]

    console.command("CONFIG SET maxmemory-policy allkeys-lru", confirmed=True)
    client.call("SET", "idle", "x")
    lab.until("the key is idle", 10, lambda: client.call("OBJECT", "IDLETIME", "idle") in range(2, 60), 0.2)
    before = misses()
    console.get("/api/keys/value", key="idle")
    scan_all(console, pattern="idl*")
    checks.that(
        console.get("/api/keys/value", key="missing") is None and not scan_all(console, pattern="missing"), "a missing key"
    )
    checks.that(client.call("OBJECT", "IDLETIME", "idle") >= 2, "browsing has reset the idle time of a key")
    checks.that(before and misses() == before, "browsing has counted a miss")


def check_values(checks: lab.Checks, console: Console, page: Page) -> None:
    """Every key can be opened by a click and by its URL, and every type is shown as text."""
    for key, text in HOSTILE_KEYS.items():
        pattern = "".join(f"\\x{byte:02x}" for byte in key)
        console.open(page, "/keys", **({"pattern": pattern} if key else {"key": ""}))
        if key:
            page.locator(".key-list tbody a").click()
        page.locator("[data-fact=Slot]").wait_for()
        page.reload()
        page.get_by_role("button", name="Hex").click()
        dump = value_card(page).locator("pre").inner_text()
        shown = bytes.fromhex("".join(line[10:58] for line in dump.splitlines()))
        checks.that(shown == key + b" value", f"the value of {key!r} is shown as {shown!r}")
        checks.that(value_card(page).locator("h2 .key-name").text_content() == (text or "empty"), f"the name of {key!r}")

    for key_name, expected in {
        "list": [["0", MARKUP], ["1", "empty"], ["2", "two\nlines"]],
        "set": [[MARKUP]],
        "zset": [["0", MARKUP, "-inf"], ["1", "b", "1.5"]],
        "stream": [["1-1", MARKUP + MARKUP], ["2-1", "fv"]],
        "hash": [[MARKUP, r"\xff\x00", "–"], ["session", "x", "100 days"]],
    }.items():
        console.open(page, "/keys", key=key_name, pattern=key_name)
        rows = sorted(value_rows(page))
        checks.that(rows == expected, f"{key_name} is shown as {rows}")
        look(checks, page, f"keys-{key_name}")
    console.open(page, "/keys", key="stream")
    group = page.get_by_label("Consumer groups").locator("td").all_text_contents()
    checks.that(group == [MARKUP, "1", "1", "1", "1-1"], f"the consumer group: {group}")

    console.open(page, "/keys", key="json")
    document = value_card(page).locator("pre").inner_text()
    checks.that('\n  "id": 12345678901234567890,\n' in document and MARKUP in document, f"formatted JSON: {document}")
    look(checks, page, "keys-json")
    console.open(page, "/keys", key="deep")
    checks.that(len(value_card(page).locator("pre").inner_text()) < 200_000, "deep JSON is indented without a bound")
    console.open(page, "/keys", key="binary")
    checks.that(page.locator("[aria-pressed=true]").inner_text() == "Hex", "binary data does not open in the hex view")
    look(checks, page, "keys-binary")
    console.open(page, "/keys", key="visitors")
    checks.that("about 50" in page.locator("[data-fact='Distinct elements']").inner_text(), "the HyperLogLog's estimate")
    console.open(page, "/keys", key="elsewhere", db=3)
    checks.that(value_card(page).locator("pre").inner_text() == "in database 3", "a key of database 3")

    console.open(page, "/keys", key="many:hash", pattern="user:*")
    first = value_rows(page)[0]
    page.get_by_role("button", name="Next", exact=True).click()
    checks.that(value_rows(page)[0] != first, "Next shows the same page")
    page.get_by_role("button", name="Previous").click()
    checks.that(value_rows(page)[0] == first, "Previous does not return to the first page")
    listed = page.locator(".key-list tbody tr").count()
    page.get_by_role("button", name="Load more").click()
    page.locator(".key-list tbody tr").nth(listed).wait_for()
    page.locator(".key-list tbody a").first.focus()
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    checks.that(value_card(page).locator("h2").inner_text().startswith("user:"), "a key cannot be opened by keyboard")


def check_replies(checks: lab.Checks, console: Console, proxy_port: int) -> None:
    """The command line prints what redis-cli prints at the proxy endpoint."""
    if not (redis_cli := program("redis-cli")):
        return
    for line in [
        "GET binary",
        r'GET "\x00\xff\r\n+OK\x1b[2J"',
        "MGET user:1 missing user:2 json",
        "EXISTS user:1 user:2 user:1 missing",
        "LRANGE many:list 0 120",
        "ZRANGE zset 0 -1 WITHSCORES",
        "XRANGE stream - +",
        "SMEMBERS missing",
        "DBSIZE",
        "KEYS user:2999*",
        "RENAME user:1 user:2",
        "INCR list",
        "GET",
        "EVAL \"return {1, {'a', {}}, redis.status_reply('fine')}\" 0",
    ]:
        command = [redis_cli, "--no-raw", "-p", str(proxy_port)]
        expected = subprocess.run(command, input=line, capture_output=True, text=True, timeout=20, check=True).stdout
        text = console.command(line)["text"]
        checks.that(text == expected.rstrip("\n"), f"{line}: {text[:200]!r}, but redis-cli prints {expected[:200]!r}")


def check_command_line(checks: lab.Checks, console: Console, page: Page, client: lab.Resp) -> None:
    """Completion, history, confirmation and the audit log."""
    console.open(page, "/keys", tab="command", line="SET from-url 1")
    line = page.get_by_label("Command", exact=True)
    page.keyboard.press("Enter")
    checks.that(line.input_value() == "SET from-url 1", "the URL does not fill in the line")
    checks.that(type_command(page, "EXISTS from-url") == "(integer) 0", "a URL has executed a command")

    line.fill("hgeta")
    page.keyboard.press("Tab")
    checks.that(line.input_value() == "HGETALL " and "HGETALL key" in page.locator(".terminal-hint").inner_text(), "completion")
    checks.that(type_command(page, f'MSET typed "top secret" other "{MARKUP}"') == "OK", "MSET across slots")
    checks.that(type_command(page, "GET other") == f'"{MARKUP}"', "a reply is markup")
    checks.that("not available in the console" in type_command(page, "AUTH hunter2"), "AUTH")
    checks.that("hunter2" not in page.content() + page.evaluate("JSON.stringify(sessionStorage)"), "a password was kept")
    page.keyboard.press("ArrowUp")
    checks.that(line.input_value() == "GET other", f"the history has {line.input_value()!r}")
    for rejected in ("SUBSCRIBE news", "MONITOR", "MULTI", "BLPOP jobs 0"):
        checks.that("redis-cli" in type_command(page, rejected), f"{rejected} is not explained")
    checks.that(type_command(page, "BLPOP jobs 0.1") == "(nil)", "a short blocking command")
    checks.that(type_command(page, "RANDOMKEY").startswith('"'), "RANDOMKEY")
    checks.that("out of range" in type_command(page, "SELECT 99"), "SELECT 99")
    type_command(page, "SELECT 3")
    checks.that(type_command(page, "SCAN 0 COUNT 5") == '1) "0"\n2) 1) "elsewhere"', "SCAN in database 3")
    look(checks, page, "keys-command")

    for button, remaining in (("Cancel", "(integer) 1"), ("Execute", "(integer) 0")):
        line.fill("FLUSHDB")
        page.keyboard.press("Enter")
        page.get_by_role("button", name=button).click()
        checks.that(type_command(page, "DBSIZE") == remaining, f"FLUSHDB and {button}")
    checks.that(client.call("EXISTS", "typed") == 1, "FLUSHDB has emptied another database")
    checks.that(console.command("KEYS *")["note"].startswith("Stopped"), "KEYS does not say that it has stopped")

    audit = json.dumps(console.get("/api/audit"))
    checks.that(
        "MSET typed and 1 more key" in audit and audit.count("FLUSHDB (tenant default, db 3)") > 0, f"audit: {audit[:600]}"
    )
    checks.that(not any(word in audit for word in ("top secret", "hunter2", "GET other")), "the audit log has values or reads")


def check_slow_log(checks: lab.Checks, console: Console, page: Page, ports: list[int]) -> None:
    """The page has every node's entries, with the durations that the nodes report."""
    console.command("CONFIG SET slowlog-log-slower-than 30000", node="*", confirmed=True)
    console.command("SLOWLOG RESET", node="*")
    expected = set()
    for number, port in enumerate(ports, 1):
        with lab.Resp(port, 30) as client:
            client.call("EVAL", "for i = 1, 2e7 do end", 0, MARKUP)
            entries = client.call("SLOWLOG", "GET")
            expected |= {(f"node-{number}", entry[2]) for entry in entries if entry[3][0] == b"EVAL"}
    entries = console.get("/api/slowlog", command="eval")["entries"]
    shown = {(entry["node"], entry["duration_us"]) for entry in entries}
    checks.that(len(expected) == len(ports) and shown == expected, f"the slow log has {shown}, and the nodes have {expected}")

    console.open(page, "/slowlog", command="eval")
    rows = page.get_by_role("table", name="Slow commands").locator("tbody tr")
    checks.that(rows.count() == len(ports) and MARKUP in rows.first.inner_text(), "the slow log's rows")
    checks.that("The threshold is 30 ms" in page.inner_text("main"), "the threshold")
    look(checks, page, "slowlog")
    last = f"node-{len(ports)}"
    console.open(page, "/slowlog", command="eval", node=last)
    durations = {(last, int(value.get_attribute("value") or 0)) for value in rows.locator("data").all()}
    checks.that(len(durations) == 1 and durations <= expected, f"filtered by node: {durations}")


def check_hot_keys(checks: lab.Checks, console: Console, page: Page, client: lab.Resp) -> None:
    """A hot binary key links to its value."""
    key = b"\x00\xff\r\n+OK\x1b[2J"

    def is_hot() -> bool:
        client.pipeline([("GET", key)] * 10_000)
        return any(hot["key"] == HOSTILE_KEYS[key] for hot in console.get("/api/keys/hot")["hot"])

    lab.until("the key is hot", 20, is_hot)
    console.open(page, "/keys", tab="hot")
    look(checks, page, "keys-hot")
    lab.until("the key is still hot", 20, is_hot)
    page.get_by_role("table", name="Hot keys").get_by_role("link", name=HOSTILE_KEYS[key]).click()
    checks.that(page.locator("[data-fact=Bytes] dd").inner_text() == str(len(key + b" value")), "a hot key's link")


def check_huge_values(checks: lab.Checks, console: Console, client: lab.Resp) -> None:
    """Values that are larger than the console's memory target cost it little."""
    before = console.rss_bytes()
    client.call("SETRANGE", "huge", HUGE_BYTES - 3, "end")
    last = console.get("/api/keys/value", key="huge", at=HUGE_BYTES - 4)
    checks.that((last["length"], last["text"]) == (HUGE_BYTES, r"\x00end"), f"the end of a huge string: {last['text'][:20]}")
    checks.that(console.command("GET huge")["text"].endswith("more bytes)"), "GET of a huge string")
    client.call("DEL", "huge")

    client.call("RPUSH", "wide", b"\xff" * (120 << 20), "after")
    sizes = [element["value"]["size_bytes"] for element in read_all(console, "wide")]
    checks.that(sizes == [120 << 20, 5], f"a list with a huge element: {sizes}")
    client.call("DEL", "wide")
    checks.that(console.command("HGETALL many:hash")["text"].endswith("more elements)"), "HGETALL of a large hash")

    assert console.child is not None
    status = pathlib.Path(f"/proc/{console.child.pid}/status").read_text(encoding="ascii")
    peak = next(int(line.split()[1]) << 10 for line in status.splitlines() if line.startswith("VmHWM"))
    print(f"  predis ops: {before >> 20} MiB before the huge values, {peak >> 20} MiB at its peak")
    checks.that(peak - before < 20 << 20, f"huge values took {peak - before >> 20} MiB")
    checks.that(peak < 100_000_000, f"predis ops took {peak >> 20} MiB; a debug build takes more than a release build")


def keys(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """An open cluster of three nodes."""
    nodes = start(predis, base, folder, stack, 3)
    console = begin(stack, Console(predis, base + 9, folder, nodes[0].grpc))
    client = stack.enter_context(lab.Resp(nodes[0].proxy, 60))
    fill(client)
    console.wait_for_poll()
    check_paging(checks, console, client)
    check_no_trace(checks, console, client)
    check_replies(checks, console, nodes[0].proxy)
    if page := browse(stack, checks):
        check_values(checks, console, page)
        check_command_line(checks, console, page, client)
        check_slow_log(checks, console, page, [node.resp for node in nodes])
        check_hot_keys(checks, console, page, client)

    lab.await_cluster(predis, nodes)
    nodes[2].kill()
    checks.that(len(scan_all(console, pattern="user:*")) == 3000, "a scan during a failover")
    errors = [node["name"] for node in console.get("/api/slowlog")["nodes"] if node["error"]]
    checks.that(errors == ["node-3"], f"the slow log reports {errors} as missing")


def keys_secured(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """A cluster with TLS and users, whose console has an admin's token that no viewer may benefit from."""
    cluster = Secured(predis, folder, base)
    stack.enter_context(lab.running(cluster.nodes))
    stack.callback(cluster.close)
    cluster.start()
    cluster.admin.call("Tenants.Create", name="jobs", placement="colocated")
    operator = cluster.user("olga", "operator")
    reader = cluster.user("reader", "read_only", "jobs")
    writer = cluster.user("writer", "read_write", "jobs")
    for auth, value in ((("olga", operator), "of default"), (("writer", writer), "of jobs")):
        with cluster.raw(cluster.nodes[0].proxy, auth) as client:
            client.pipeline([("SET", "shared", value), ("SET", f"only:{auth[0]}", 1)])
    paper = cluster.paper
    tls = ("--tls-authority", paper.authority, "--tls-certificate", paper.certificate, "--tls-key", paper.key)
    console = begin(stack, Console(predis, base + 9, folder, cluster.nodes[0].grpc, (*tls, "--token-file", cluster.token_path)))
    olga = {"authorization": f"Bearer {operator}"}
    console.wait_for_poll(olga)

    paths = ["", "/keyspace", "/tenants", "/value?key=shared", "/hot", "/commands"]
    for path in [*(f"/api/keys{path}" for path in paths), "/api/slowlog"]:
        checks.that(console.request(path)[0] == 401, f"{path} needs no login")
        checks.that(console.request(path, headers=olga)[0] == 200, f"{path} fails for an operator")
    checks.that(console.request("/api/keys/command", {"line": "PING"})[0] == 401, "the command line needs no login")

    def run(line: str, token: str | None = None) -> str:
        in_jobs = {"x-predis-tenant": "jobs", "x-predis-password": token} if token else {}
        status, reply = console.request("/api/keys/command", {"line": line, "confirmed": True}, olga | in_jobs)
        return str(reply["text"] if status == 200 else status)

    for line, token, expected in [
        ("ACL WHOAMI", None, '"olga"'),
        ("ACL LIST", None, "(error) NOPERM"),
        ("GET shared", None, '"of default"'),
        ("GET shared", reader, '"of jobs"'),
        ("SET denied 1", reader, "(error) NOPERM"),
        ("FLUSHALL", reader, "(error) NOPERM"),
        ("RENAME only:writer renamed", writer, "OK"),
        ("DBSIZE", writer, "(integer) 2"),
        ("GET shared", operator, "428"),
        ("GET shared", "predis_wrong", "428"),
    ]:
        text = run(line, token)
        checks.that(text.startswith(expected), f"{line}: {text}")
    in_jobs = olga | {"x-predis-tenant": "jobs"}
    checks.that(console.request("/api/keys", headers=in_jobs)[0] == 428, "another tenant's keys need no token")
    status, _ = console.request("/api/slowlog", headers=in_jobs | {"x-predis-password": reader})
    checks.that(status == 403, f"the slow log with a read_only token: {status}")
    audit = json.dumps(console.request("/api/audit", headers={"authorization": f"Bearer {cluster.admin_token}"})[1])
    checks.that("RENAME only:writer and 1 more key (tenant jobs" in audit and "olga" in audit, f"audit: {audit[:600]}")
    checks.that("SET denied" not in audit, "a denied command is recorded as executed")

    if page := browse(stack, checks):
        page.goto(f"{console.url}/keys?key=shared")
        page.get_by_label("token").fill(operator)
        page.keyboard.press("Enter")
        checks.that(value_card(page).locator("pre").inner_text() == "of default", "the operator's own tenant")
        page.get_by_label("Tenant", exact=True).select_option("jobs")
        page.get_by_label("Token", exact=True).fill(reader)
        page.keyboard.press("Enter")
        page.get_by_role("link", name="shared").click()
        checks.that(value_card(page).locator("pre").inner_text() == "of jobs", "the value in another tenant")
        names = page.locator(".key-list tbody a").all_inner_texts()
        checks.that(names == ["renamed", "shared"], f"the keys of a colocated tenant: {names}")
        stored = page.url + page.evaluate("JSON.stringify([sessionStorage, localStorage, document.cookie])")
        checks.that(reader not in stored, "the browser has stored a tenant's token")
    log = console.log.read_text(encoding="utf-8")
    checks.that(not any(secret in log + audit for secret in cluster.secrets.values()), "a token is in a log")


def keys_standalone(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """A standalone server with and without a password, huge values, and a read-only console."""
    args = ["standalone", "--port", base, "--bind", "127.0.0.1", "--dir", folder / "data", "--save", ""]
    server = begin(stack, lab.Process(predis, [*args, "--grpc", f"127.0.0.1:{base + 200}"], folder / "server.log"))
    server.await_log("Ready to accept connections")
    console = begin(stack, Console(predis, base + 9, folder, base + 200))
    client = stack.enter_context(lab.Resp(base, 60))
    fill(client)
    console.wait_for_poll()
    checks.that(len(scan_all(console)) == client.call("DBSIZE"), "the keys of a standalone server")
    check_huge_values(checks, console, client)

    client.call("EVAL", "for i = 1, 2e7 do end", 0, "top secret")
    # A console that expects a proxy in front of it treats every visitor as remote.
    read_only = begin(stack, Console(predis, base + 8, folder, base + 200, ("--allow-host", "console.example")))
    read_only.wait_for_poll()
    for path, body in (("", None), ("/keyspace", None), ("/value?key=json", None), ("/command", {"line": "GET json"})):
        status, _ = read_only.request(f"/api/keys{path}", body)
        checks.that(status == 403, f"/api/keys{path} on a read-only console: {status}")
    status, log = read_only.request("/api/slowlog?command=eval")
    checks.that(status == 200 and log["entries"] and "top secret" not in json.dumps(log), f"a read-only slow log: {log}")

    password = "päss word&=+"
    client.call("CONFIG", "SET", "requirepass", password)
    header = {"x-predis-password": urllib.parse.quote(password, safe="")}
    for headers, expected in (({}, 428), ({"x-predis-password": "wrong"}, 428), (header, 200)):
        status, _ = console.request("/api/slowlog", headers=headers)
        checks.that(status == expected, f"with requirepass and {list(headers)}: {status}")
    checks.that(read_only.request("/api/slowlog", headers=header)[0] == 428, "a read-only console tries passwords")
    if page := browse(stack, checks):
        read_only.open(page, "/keys", tab="command")
        checks.that("read-only" in page.inner_text("main") and not page.locator(".terminal").count(), "a read-only command line")
        console.open(page, "/keys", key="user:7")
        for attempt, text in (("wrong", "The password is wrong."), (password, "Keys of tenant default")):
            page.get_by_label("Password").fill(attempt)
            page.keyboard.press("Enter")
            page.get_by_text(text).wait_for()
        checks.that(value_card(page).locator("pre").inner_text() == "7", "a value behind requirepass")
