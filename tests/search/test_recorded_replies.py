"""Compares FT.SEARCH and FT.AGGREGATE with the replies of Redis Stack that valkey-search has recorded."""

import gzip
import itertools
import json
import pickle
import runpy
import sys
from collections import Counter, defaultdict

import pytest
import redis

from harness.tools import require_path

ERROR = "error"


class DataUnpickler(pickle.Unpickler):
    def find_class(self, module, name):
        raise pickle.UnpicklingError(f"{module}.{name} is not plain data")


def may_divide_by_zero(command):
    """Redis Stack gives NaN then. Redis 8 and Predis give an infinity."""
    return "apply" in command and command[command.index("apply") + 1].endswith(("/(0)", "/@n2"))


def recorded_searches(folder):
    for name in ("aggregate", "text-search"):
        with gzip.open(folder / f"{name}-answers.pickle.gz") as file:
            answers = DataUnpickler(file).load()["answers"]
        yield from (answer for answer in answers if "result" in answer and not may_divide_by_zero(answer["cmd"]))


def normalized_field(name, value):
    if name == b"$":
        return json.loads(value)
    return round(float(value), 5) if name.endswith(b"_score") else value


def normalized_value(value):
    """Numbers are compared to six digits, and lists as sets."""
    if isinstance(value, list):
        return str(sorted(map(normalized_value, value)))
    try:
        return f"{float(value) + 0:.6g}"
    except (TypeError, ValueError):
        return str(value)


def normalized_column(name, value):
    """Distances are rounded as in FT.SEARCH, because Redis Stack gives -2.4e-07 between equal vectors."""
    return name, normalized_value(normalized_field(name, value) if name.endswith(b"_score") else value)


def normalized_rows(command, reply):
    """The total of an aggregation is left out, because Redis does not define it."""
    rows = [sorted(map(normalized_column, row[::2], row[1::2])) for row in reply[1:]]
    return rows if "sortby" in command else sorted(rows)


def normalized(command, reply):
    """Without SORTBY, Redis Stack orders results by another scorer and then by age, so only their set is compared."""
    if command[0].lower() == "ft.aggregate":
        return normalized_rows(command, reply)
    width = 3 if "WITHSORTKEYS" in command else 2
    rows = []
    for start in range(1, len(reply), width):
        key, *sort_keys, fields = reply[start : start + width]
        # Redis Stack marks a number as a string if it has loaded the whole hash.
        head = [key, *(sort_key[1:] for sort_key in sort_keys)]
        pairs = zip(fields[::2], fields[1::2], strict=True)
        rows.append((head, {name: normalized_field(name, value) for name, value in pairs}))
    if "SORTBY" in command:
        return reply[0], rows
    return reply[0], sorted(rows, key=lambda row: row[0]) if len(rows) == reply[0] else len(rows)


def execute(client, command):
    try:
        return normalized(command, client.execute_command(*command))
    except redis.ResponseError:
        return ERROR


def data_set_of(answer):
    return answer["data_set_name"], answer["key_type"], None, answer.get("schema_type", "default")


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_searches_get_the_replies_of_redis_stack(node, monkeypatch):
    folder = require_path("VALKEY_SEARCH_SOURCE", "a checkout of valkey-search") / "integration/compatibility"
    monkeypatch.setitem(sys.modules, "valkey", redis)
    load_data = runpy.run_path(str(folder / "data_sets.py"), {"print": lambda *_: None})["load_data"]
    client = node.connect(protocol=2, decode_responses=False)
    totals = Counter()
    differences = defaultdict(list)
    for data_set, answers in itertools.groupby(recorded_searches(folder), data_set_of):
        client.flushall()
        load_data(client, *data_set)
        for answer in answers:
            group = answer["testname"].split("[")[0]
            totals[group] += 1
            expected = ERROR if answer["exception"] else normalized(answer["cmd"], answer["result"])
            if (actual := execute(client, answer["cmd"])) != expected:
                differences[group].append(f"  {answer['cmd']}: {actual!s:.200} instead of {expected!s:.200}")
    for group, total in totals.items():
        different = differences.get(group, [])
        print(f"{group}: {total - len(different)} of {total} agree", *different[:8], sep="\n")
    assert totals.total() > 30_000
    assert not list(differences)
