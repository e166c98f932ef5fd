"""cjson and the other libraries of Lua scripts give the same replies and errors as in Redis 8."""

import itertools
import random

import pytest

from types_lab import Client

# Prints a value with sorted keys, so that the order of a hash table does not matter.
SHOW = """
local function show(value)
    if type(value) == 'number' and value ~= value then return 'nan' end
    if type(value) == 'userdata' then return 'null' end
    if type(value) ~= 'table' then return type(value) .. ' ' .. tostring(value) end
    local fields = {}
    for key, field in pairs(value) do fields[#fields + 1] = show(key) .. '=' .. show(field) end
    table.sort(fields)
    return '{' .. table.concat(fields, ',') .. '}'
end
"""

SETTINGS = [
    "encode_sparse_array",
    "encode_max_depth",
    "decode_max_depth",
    "encode_number_precision",
    "encode_keep_buffer",
    "encode_invalid_numbers",
    "decode_invalid_numbers",
    "decode_array_with_array_mt",
]
SETTING_ARGUMENTS = [
    *["", "nil", "true", "false", "'on'", "'off'", "'null'", "'x'", "{}", "0", "1", "2.7", "'3'", "14", "15", "-1"],
    *["true, 0", "true, 1, 0", "false, 3, 20", "nil, nil, 2", "true, -1", "true, 'x'", "1, 2, 3, 4"],
]
VALUES = [
    *["math.pi", "-1e-7", "123456789012345", "2^53", "{0/0}", "{1/0, -1/0}", "{[1.5] = 1}", "{[1/0] = 1, a = 1}"],
    *["{[2] = 1}", "{[11] = 1}", "{[25] = 1}", "{{{1}}}", "{}", "{[true] = 1}", "tostring", "'a/\\0\\127\\200'"],
    *["c.decode('[[],{}]')", "c.decode('[0x10,-inf]')", "setmetatable({a = 1}, {__is_cjson_array = true})"],
]
JSON_PIECES = [
    *'{ } [ ] [ ] , , : "a" "b": " true false null nul 0 1 -1 01 +1 1.5 .5 1. e e5 E-2 0x1F p2 - inf NaN Infinity'.split(),
    *[" ", "\n", "\f", "\0", "\\", '"\\n\\/"', '"\\u00e9"', '"\\ud83d\\ude00"', '"\\ud83d"', '"\\u12"', '"\\x"'],
]
LIBRARIES = ["cjson", "cjson.new()", "redis", "string", "table", "math", "bit", "struct", "coroutine", "os"]


@pytest.fixture
def compare(peer, lab):
    """Runs a script on both servers, which must agree."""
    if peer.client.eval("return type(cjson.decode_array_with_array_mt)", 0) != "function":
        pytest.skip("needs the cjson of Redis 8: set REDIS_SERVER")
    with Client(lab.node("server").start().port) as ours, Client(peer.port) as theirs:

        def compare(script, *arguments):
            request = ("EVAL", SHOW + script, 0, *arguments)
            assert ours.call(*request) == theirs.call(*request), f"{script} {arguments}"

        yield compare


def test_cjson_encodes_alike_under_every_setting(compare):
    for setting, arguments in itertools.product(SETTINGS, SETTING_ARGUMENTS):
        change = f"local c = cjson.new() local result = {{c.{setting}({arguments})}}"
        compare(f"{change} return show(result)")
        for value in VALUES:
            compare(f"{change} return c.encode({value})")


def test_cjson_decodes_random_text_alike(compare):
    rng = random.Random(1)
    for _ in range(10_000):
        text = "".join(rng.choices(JSON_PIECES, k=rng.randint(0, 5)))
        is_lenient = rng.choice(["true", "false"])
        decode = f"local c = cjson.new() c.decode_invalid_numbers({is_lenient}) return show(c.decode(ARGV[1]))"
        compare(decode, rng.choice(["%s", "[%s]", '{"k":%s}']) % text)


def test_the_libraries_have_the_same_members_and_write_protection(compare):
    for library in LIBRARIES:
        compare(f"local names = {{}} for name, value in pairs({library}) do names[name] = type(value) end return show(names)")
        compare(f"local library = {library} library[next(library)] = 1")
