"""Predis and Redis 8 get the same random rules and commands, and must allow and deny the same.

The commands are generated from Redis's own COMMAND DOCS. ACL_SEEDS sets how many users are tried.
"""

import os
import random
from contextlib import ExitStack

from .raw import Connection, Error, pairs

SEEDS = int(os.environ.get("ACL_SEEDS", "60"))
KEYS = ["{t}a", "{t}ab", "{t}b:1", "{t}c"]
CHANNELS = ["news", "news.1", "chat", "news*"]
PATTERNS = ["*", "{t}a", "{t}a*", "{t}?", "{t}[bc]*", "*1", "{t}\\a", "other:*"]
DATA_GROUPS = {"string", "list", "set", "sorted-set", "hash", "stream", "bitmap", "hyperloglog", "geo", "generic"}
# These would wait, connect to another server, or be rejected by a sharded tenant before their permissions matter.
NOT_EXECUTED = {"migrate", "wait", "waitaof", "pfdebug", "pfselftest"}


def documented_commands(connection):
    commands = {}
    for name, docs in pairs(connection("COMMAND DOCS")).items():
        commands[name] = pairs(docs)
        commands |= {name: pairs(docs) for name, docs in pairs(commands[name].get("subcommands", [])).items()}
    return commands


class Generator:
    def __init__(self, seed, commands, categories):
        self.random = random.Random(seed)
        self.commands = commands
        self.categories = categories
        # `%R~* %W~*` is the same as `~*` to Predis, which then rejects a further pattern. Redis accepts it, without effect.
        self.partial_access = self.random.choice(["%R~", "%W~"])
        # Rules and commands come from a small sample, so that they often concern each other.
        self.names = self.random.sample(sorted(commands), 25) + self.random.sample(["publish", "set", "sort", "copy"], 2)

    def selector_rule(self):
        choose = self.random.choice
        return choose(
            [
                f"{choose('++-')}{choose(self.names)}",
                f"{choose('++-')}{choose(self.names).split('|')[0].upper()}",
                f"{choose('++-')}@{choose(self.categories)}",
                f"{choose(['~', '~', '%R~', '%W~', '%RW~'])}{choose(PATTERNS[1:])}",
                f"{choose(['~', self.partial_access])}{choose(PATTERNS)}",
                f"&{choose(['news*', 'news', 'c?at', '*'])}",
                choose(["+@all"] * 12 + ["-@all", "resetkeys", "resetchannels", "allkeys", "+select|0", "+nonsense", "%X~a"]),
            ]
        )

    def rules(self):
        rules = []
        for _ in range(self.random.randint(1, 5)):
            if self.random.random() < 0.15:
                rules += f"({' '.join(self.selector_rule() for _ in range(self.random.randint(1, 5)))})".split()
            else:
                rules.append(self.selector_rule())
        return rules

    def arguments(self, specs):
        words = []
        for spec in map(pairs, specs):
            flags = spec.get("flags", [])
            if "optional" in flags and self.random.random() < 0.6:
                continue
            words += [spec["token"]] if "token" in spec else []
            if spec["type"] == "oneof":
                words += self.arguments([self.random.choice(spec["arguments"])])
            elif spec["type"] == "block":
                words += self.arguments(spec["arguments"])
            elif spec["type"] == "key":
                words.append(self.random.choice(KEYS))
            elif spec["type"] == "pattern" or "channel" in spec["name"]:
                words.append(self.random.choice(CHANNELS))
            elif spec["type"] != "pure-token":
                words.append("1")
        return words

    def command(self):
        name = self.random.choice(self.names)
        words = name.split("|") + self.arguments(self.commands[name].get("arguments", []))
        # With both a key and KEYS, the command is invalid, and Redis finds no keys in it.
        if name == "migrate" and "KEYS" in words:
            words[3] = ""
        return name, words


def denial(reply):
    """Returns the error if a reply denies a permission, and otherwise None. The name of a script is left out."""
    is_denial = isinstance(reply, Error) and (reply.startswith("NOPERM") or "ACL" in reply)
    return reply.split(" script: ", 2)[reply.count(" script: ") // 2] if is_denial else None


def test_random_rules_allow_and_deny_what_they_do_in_redis(nodes, redis_8):
    with Connection(redis_8.port) as theirs, Connection(nodes[0].port) as ours:
        own_commands = documented_commands(ours)
        commands = {name: docs for name, docs in documented_commands(theirs).items() if name in own_commands}
        outcomes = {"allowed": 0, "denied": 0}
        for seed in range(SEEDS):
            generator = Generator(seed, commands, [name for name in ours("ACL CAT") if name in theirs("ACL CAT")])
            for rules in [["reset", "on", ">secret"], *(generator.rules() for _ in range(4))]:
                setuser = ["ACL", "SETUSER", "ann", *rules]
                assert ours(setuser) == theirs(setuser), (seed, rules)
            user = pairs(theirs("ACL GETUSER ann"))
            assert {field: pairs(ours("ACL GETUSER ann"))[field] for field in user} == user, seed
            with ExitStack() as stack:
                clients = [stack.enter_context(Connection(server.port, "ann")) for server in (nodes[seed % 3], redis_8)]
                for _ in range(80):
                    name, command = generator.command()
                    expected = theirs(["ACL", "DRYRUN", "ann", *command])
                    assert ours(["ACL", "DRYRUN", "ann", *command]) == expected, (seed, user, command)
                    outcomes["allowed" if expected == "OK" else "denied"] += 1
                    is_data_command = commands[name]["group"] in DATA_GROUPS and name not in NOT_EXECUTED
                    if is_data_command or name in ("publish", "spublish"):
                        compare_execution(clients, command, generator.random, (seed, user))
    assert min(outcomes.values()) > 8 * SEEDS, outcomes


def compare_execution(clients, command, rng, context):
    """Executes a command in a script, or else alone if it cannot block."""
    may_block = command[0].startswith(("bl", "br", "bz", "xread"))
    if may_block or rng.random() < 0.4:
        command = ["EVAL", "return redis.pcall(unpack(ARGV))", 1, rng.choice(KEYS), *command]
    ours, theirs = (client(command) for client in clients)
    if "sort" in command or "sort_ro" in command:
        # Redis checks the patterns of SORT while it parses the options, and words the error differently in a script.
        assert not denial(theirs) or denial(ours), (context, command, ours)
    else:
        assert denial(ours) == denial(theirs), (context, command, ours, theirs)


def test_each_key_of_each_command_needs_the_access_that_it_needs_in_redis(standalone, redis_8):
    with Connection(redis_8.port) as theirs, Connection(standalone.port) as ours:
        own_commands = documented_commands(ours)
        commands = {name: docs for name, docs in documented_commands(theirs).items() if name in own_commands}
        for server in (ours, theirs):
            assert server("ACL SETUSER ann +@all %R~{t}a %W~{t}ab ~{t}c") == "OK"
        generator = Generator(0, commands, [])
        differences = {}
        for name in commands:
            generator.names = [name]
            for _ in range(60 if "'key'" in str(commands[name].get("arguments")) else 1):
                dry_run = ["ACL", "DRYRUN", "ann", *generator.command()[1]]
                if ours(dry_run) != theirs(dry_run):
                    differences[name] = dry_run[3:], ours(dry_run), theirs(dry_run)
        assert not differences
        for category in ours("ACL CAT"):
            own, expected = (set(server(["ACL", "CAT", category])) & set(commands) for server in (ours, theirs))
            assert own == expected, category
