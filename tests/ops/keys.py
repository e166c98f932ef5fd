"""Keys of every type, and ways to read them through the console."""

from urllib.parse import urlencode

from harness.browser import visit
from lab import Resp, RespError

MARKUP = "</td><img src=x onerror=alert(1)>"
BINARY_KEY = b"\x00\xff\r\n+OK\x1b[2J"
# Each key, and the text with which the console shows and addresses it.
HOSTILE_KEYS = {
    MARKUP.encode(): MARKUP,
    b"": "",
    b" padded ": r"\x20padded\x20",
    BINARY_KEY: r"\x00\xff\r\n+OK\x1b[2J",
    rb"back\x41slash": r"back\\x41slash",
    b"a&key=b#c%41+d?/../*[x]": "a&key=b#c%41+d?/../*[x]",
    "日本語\u202egnp.exe".encode(): r"日本語\xe2\x80\xaegnp.exe",
    b"\"quoted\" 'twice'": "\"quoted\" 'twice'",
}
MANY = 20_000


def write_keys(node):
    commands = [("SET", key, key + b" value") for key in HOSTILE_KEYS]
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
    ]
    with Resp(node.port, 60) as client:
        for offset in range(0, len(commands), 200):
            for reply in client.pipeline(commands[offset : offset + 200]):
                assert not isinstance(reply, RespError), reply


def scan_all(ops, **query):
    """Returns the keys of all pages of a search."""
    keys = []
    cursor = "0"
    while cursor is not None:
        reply = ops.api.json("/api/keys", cursor=cursor, **query)
        keys += reply["keys"]
        cursor = reply["cursor"]
    return keys


def read_all(ops, key, **query):
    """Returns the elements or entries of all pages of a value."""
    items = []
    while True:
        reply = ops.api.json("/api/keys/value", key=key, **query)
        items += reply.get("elements", reply.get("entries"))
        if reply["next"] is None:
            return items
        query["at"] = reply["next"]


def execute(api, line, **options):
    """Returns what the console's command line prints."""
    return api.post("/api/keys/command", line=line, **options).json()["text"]


def visit_keys(page, ops, **query):
    visit(page, f"{ops.url}/keys?{urlencode(query)}")


def value_card(page):
    """Returns the card with the selected key's value, once it has loaded."""
    card = page.locator(".key-value:not([aria-busy])")
    card.wait_for()
    return card


def value_text(page):
    return value_card(page).locator("pre").inner_text()
