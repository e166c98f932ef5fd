"""What Redis answers in and around a transaction: scripts, replies, and the player that compares them.

The replies were measured on Redis 8.8 and its cluster; with a redis-server transactions.py measures them again. Cases
follow those of Redis's own tests for MULTI that need strings only.

A script has a command a line, two or more spaces, and the raw reply with `|` for each end of a line but the last. `~`
is any line, where Predis has to differ: the time, the words for a command that it lacks and for a wrong setting. In
RESP3 a null is `_` instead of what stands here. Lines that begin with `other:` come from a second client. `close` closes
the connection, `closed` expects the server to have done so, `pause` waits for milliseconds.
"""

import time

import lab

NULLS = (b"*-1", b"$-1")

WORDS = {
    "aborted": "-EXECABORT Transaction discarded because of previous errors.",
    "crossed": "-CROSSSLOT Keys in request don't hash to the same slot. "
    "Give the keys a common {tag} prefix, or use a colocated tenant.",
}

CASES = """
# commands are queued, then carried out
SET {t}x 1                       +OK
MULTI                            +OK
GET {t}x                         +QUEUED
PING                             +QUEUED
INCR {t}x                        +QUEUED
other: GET {t}x                  $1|1
EXEC                             *3|$1|1|+PONG|:2
other: GET {t}x                  $1|2

# small letters
multi                            +OK
set {t}x 1                       +QUEUED
exec                             *1|+OK

# an empty transaction
MULTI                            +OK
EXEC                             *0
PING                             +PONG

# DISCARD
SET {t}x 1                       +OK
MULTI                            +OK
DEL {t}x                         +QUEUED
DISCARD                          +OK
GET {t}x                         $1|1
EXEC                             -ERR EXEC without MULTI

# EXEC without MULTI
EXEC                             -ERR EXEC without MULTI
PING                             +PONG

# DISCARD without MULTI
DISCARD                          -ERR DISCARD without MULTI

# a nested MULTI is refused, and the transaction goes on
MULTI                            +OK
SET {t}x 1                       +QUEUED
MULTI                            -ERR MULTI calls can not be nested
INCR {t}x                        +QUEUED
EXEC                             *2|+OK|:2

# WATCH inside MULTI is refused, and the transaction goes on
MULTI                            +OK
SET {t}x 1                       +QUEUED
WATCH {t}x                       -ERR WATCH inside MULTI is not allowed
other: SET {t}x 2                +OK
INCR {t}x                        +QUEUED
EXEC                             *2|+OK|:2

# UNWATCH inside MULTI is queued, and comes too late
WATCH {t}x                       +OK
other: SET {t}x 2                +OK
MULTI                            +OK
UNWATCH                          +QUEUED
PING                             +QUEUED
EXEC                             *-1

# UNWATCH inside MULTI is carried out
MULTI                            +OK
UNWATCH                          +QUEUED
PING                             +QUEUED
EXEC                             *2|+OK|+PONG

# an unknown command aborts
MULTI                            +OK
SET {t}x 1                       +QUEUED
NOSUCH a b                       -ERR unknown command 'NOSUCH', with args beginning with: 'a' 'b'\x20
SET {t}y 1                       +QUEUED
EXEC                             {aborted}
EXISTS {t}x {t}y                 :0
EXEC                             -ERR EXEC without MULTI

# an unknown subcommand aborts
MULTI                            +OK
CONFIG NOSUCH                    -ERR unknown subcommand 'NOSUCH'. Try CONFIG HELP.
EXEC                             {aborted}

# a command without its arguments aborts
MULTI                            +OK
SET {t}x 1                       +QUEUED
GET                              -ERR wrong number of arguments for 'get' command
EXEC                             {aborted}
EXISTS {t}x                      :0

# a command with too many arguments aborts
MULTI                            +OK
GET {t}x {t}x                    -ERR wrong number of arguments for 'get' command
EXEC                             {aborted}

# a command that is not allowed in a transaction aborts
MULTI                            +OK
SET {t}x 1                       +QUEUED
SAVE                             ~
EXEC                             {aborted}
EXISTS {t}x                      :0

# after an error DISCARD ends the transaction
MULTI                            +OK
SET {t}x 1                       +QUEUED
GET                              -ERR wrong number of arguments for 'get' command
DISCARD                          +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# after an aborted one the next transaction works
MULTI                            +OK
GET                              -ERR wrong number of arguments for 'get' command
EXEC                             {aborted}
MULTI                            +OK
SET {t}x 1                       +QUEUED
EXEC                             *1|+OK

# wrong arguments of the transaction commands themselves, outside
MULTI x                          -ERR wrong number of arguments for 'multi' command
EXEC                             -ERR EXEC without MULTI
DISCARD x                        -ERR wrong number of arguments for 'discard' command
WATCH                            -ERR wrong number of arguments for 'watch' command
UNWATCH x                        -ERR wrong number of arguments for 'unwatch' command
EXEC x                           -EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command

# EXEC with an argument ends the transaction
MULTI                            +OK
SET {t}x 1                       +QUEUED
EXEC x                           -EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command
EXEC                             -ERR EXEC without MULTI
EXISTS {t}x                      :0

# MULTI with an argument aborts
MULTI                            +OK
MULTI x                          -ERR wrong number of arguments for 'multi' command
EXEC                             {aborted}

# WATCH without a key aborts
MULTI                            +OK
WATCH                            -ERR wrong number of arguments for 'watch' command
EXEC                             {aborted}

# DISCARD with an argument aborts
MULTI                            +OK
DISCARD x                        -ERR wrong number of arguments for 'discard' command
EXEC                             {aborted}

# an error at run time does not stop the rest
SET {t}x word                    +OK
MULTI                            +OK
SET {t}y 1                       +QUEUED
INCR {t}x                        +QUEUED
INCR {t}y                        +QUEUED
EXEC                             *3|+OK|-ERR value is not an integer or out of range|:2
MGET {t}x {t}y                   *2|$4|word|$1|2

# arguments are looked at when the command is carried out
MULTI                            +OK
SET {t}x 1 EX 0                  +QUEUED
SET {t}x 5                       +QUEUED
EXPIRE {t}x word                 +QUEUED
EXEC                             *3|-ERR invalid expire time in 'set' command|+OK|-ERR value is not an integer or out of range
GET {t}x                         $1|5
MULTI                            +OK
SET {t}x 1 NX XX                 +QUEUED
PING a b                         +QUEUED
EXEC                             *2|-ERR syntax error|-ERR wrong number of arguments for 'ping' command

# every kind of reply
SET {t}x abc                     +OK
MULTI                            +OK
GET {t}y                         +QUEUED
MGET {t}x {t}y                   +QUEUED
SET {t}x 1 NX                    +QUEUED
SET {t}x def GET                 +QUEUED
STRLEN {t}x                      +QUEUED
GETRANGE {t}y 0 1                +QUEUED
TYPE {t}x                        +QUEUED
INCRBYFLOAT {t}y 1.5             +QUEUED
TTL {t}x                         +QUEUED
GETDEL {t}x                      +QUEUED
EXISTS {t}x                      +QUEUED
EXEC                             *11|$-1|*2|$3|abc|$-1|$-1|$3|abc|:3|$0||+string|$3|1.5|:-1|$3|def|:0

# several keys
MULTI                            +OK
MSET {t}x 1 {t}y 2               +QUEUED
MSETNX {t}x 3 {t}z 4             +QUEUED
RENAME {t}y {t}z                 +QUEUED
COPY {t}z {t}y                   +QUEUED
MGET {t}x {t}y {t}z              +QUEUED
DEL {t}x {t}y                    +QUEUED
RENAME {t}x {t}y                 +QUEUED
EXEC                             *7|+OK|:0|+OK|:1|*3|$1|1|$1|2|$1|2|:2|-ERR no such key

# commands without keys
MULTI                            +OK
PING                             +QUEUED
PING x                           +QUEUED
ECHO y                           +QUEUED
TIME                             +QUEUED
SELECT 0                         +QUEUED
CLIENT GETNAME                   +QUEUED
CLIENT SETNAME me                +QUEUED
CLIENT GETNAME                   +QUEUED
EXEC                             *8|+PONG|$1|x|$1|y|*2|$10|~|~|~|+OK|$-1|+OK|$2|me
CLIENT GETNAME                   $2|me

# commands without keys between those with
MULTI                            +OK
SET {t}x 1                       +QUEUED
ECHO a                           +QUEUED
INCR {t}x                        +QUEUED
SELECT 0                         +QUEUED
INCR {t}x                        +QUEUED
EXEC                             *5|+OK|$1|a|:2|+OK|:3

# a key expires with what was queued
MULTI                            +OK
SET {t}x 1 PX 30                 +QUEUED
SET {t}y 1                       +QUEUED
PEXPIRE {t}y 30                  +QUEUED
EXEC                             *3|+OK|+OK|:1
pause 60
EXISTS {t}x {t}y                 :0

# a queued command sees the keys as they are at EXEC
SET {t}x 1 PX 30                 +OK
MULTI                            +OK
GET {t}x                         +QUEUED
other: SET {t}y new              +OK
GET {t}y                         +QUEUED
pause 60
EXEC                             *2|$-1|$3|new

# RESET ends the transaction and the watches
WATCH {t}x                       +OK
MULTI                            +OK
SET {t}x 1                       +QUEUED
RESET                            +RESET
PING                             +PONG
EXEC                             -ERR EXEC without MULTI
other: EXISTS {t}x               :0
other: SET {t}x 2                +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# QUIT ends the transaction
MULTI                            +OK
SET {t}x 1                       +QUEUED
QUIT                             +OK
closed
other: EXISTS {t}x               :0

# a lost connection ends the transaction
WATCH {t}x                       +OK
MULTI                            +OK
SET {t}x 1                       +QUEUED
close
other: EXISTS {t}x               :0
pause 50
other: EXISTS {t}x               :0

# nothing was changed
WATCH {t}x {t}y {t}z             +OK
WATCH {t}x                       +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# one of five watched keys was changed
WATCH {t}a {t}b {t}x             +OK
WATCH {t}y {t}z                  +OK
other: SET {t}x 1                +OK
MULTI                            +OK
SET {t}y 1                       +QUEUED
EXEC                             *-1
EXISTS {t}y                      :0

# a watched key is changed between MULTI and EXEC
WATCH {t}x                       +OK
MULTI                            +OK
SET {t}x mine                    +QUEUED
other: SET {t}x theirs           +OK
EXEC                             *-1
GET {t}x                         $6|theirs

# a watched key is changed by another's transaction
WATCH {t}x                       +OK
other: MULTI                     +OK
other: INCR {t}y                 +QUEUED
other: INCR {t}x                 +QUEUED
other: EXEC                      *2|:1|:1
MULTI                            +OK
INCR {t}x                        +QUEUED
EXEC                             *-1
GET {t}x                         $1|1

# a watched key is in another's transaction that is discarded
WATCH {t}x                       +OK
other: MULTI                     +OK
other: INCR {t}x                 +QUEUED
other: DISCARD                   +OK
MULTI                            +OK
INCR {t}x                        +QUEUED
EXEC                             *1|:1

# a watched key is only read by another's transaction
WATCH {t}x                       +OK
other: MULTI                     +OK
other: GET {t}x                  +QUEUED
other: EXEC                      *1|$-1
MULTI                            +OK
INCR {t}x                        +QUEUED
EXEC                             *1|:1

# two clients watch a key, and one of them gets it
WATCH {t}x                       +OK
other: WATCH {t}x                +OK
MULTI                            +OK
INCR {t}x                        +QUEUED
other: MULTI                     +OK
other: INCR {t}x                 +QUEUED
EXEC                             *1|:1
other: EXEC                      *-1
GET {t}x                         $1|1

# a transaction's own writes do not count against it
WATCH {t}x                       +OK
MULTI                            +OK
SET {t}x 1                       +QUEUED
INCR {t}x                        +QUEUED
EXEC                             *2|+OK|:2

# an error while queueing says more than a changed key
WATCH {t}x                       +OK
other: SET {t}x 1                +OK
MULTI                            +OK
GET                              -ERR wrong number of arguments for 'get' command
EXEC                             {aborted}

# after an EXEC that succeeded nothing is watched
WATCH {t}x                       +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG
other: SET {t}x 1                +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# after an EXEC that failed nothing is watched
WATCH {t}x                       +OK
other: SET {t}x 1                +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *-1
other: SET {t}x 2                +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# after an EXEC that was aborted nothing is watched
WATCH {t}x                       +OK
MULTI                            +OK
GET                              -ERR wrong number of arguments for 'get' command
EXEC                             {aborted}
other: SET {t}x 1                +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# EXEC without MULTI leaves the watches
WATCH {t}x                       +OK
EXEC                             -ERR EXEC without MULTI
other: SET {t}x 1                +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *-1

# DISCARD forgets what was changed and what is watched
WATCH {t}x                       +OK
other: SET {t}x 10               +OK
MULTI                            +OK
DISCARD                          +OK
other: SET {t}x 20               +OK
MULTI                            +OK
INCR {t}x                        +QUEUED
EXEC                             *1|:21

# UNWATCH forgets what was changed and what is watched
WATCH {t}x                       +OK
other: SET {t}x 10               +OK
UNWATCH                          +OK
other: SET {t}x 20               +OK
MULTI                            +OK
INCR {t}x                        +QUEUED
EXEC                             *1|:21

# UNWATCH without a watch
UNWATCH                          +OK

# watched again after UNWATCH
WATCH {t}x                       +OK
UNWATCH                          +OK
WATCH {t}x                       +OK
other: SET {t}x 10               +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *-1

# a change before WATCH does not count
other: SET {t}x 10               +OK
WATCH {t}x                       +OK
MULTI                            +OK
INCR {t}x                        +QUEUED
EXEC                             *1|:11

# a watched key expires
SET {t}x 1 PX 100                +OK
WATCH {t}x                       +OK
pause 150
MULTI                            +OK
INCR {t}x                        +QUEUED
EXEC                             *-1

# a watched key expires between MULTI and EXEC
SET {t}x 1 PX 100                +OK
WATCH {t}x                       +OK
MULTI                            +OK
PING                             +QUEUED
pause 150
EXEC                             *-1

# a watched key had expired already
SET {t}x 1 PX 1                  +OK
pause 5
WATCH {t}x                       +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# a watched key had expired already, and somebody looks for it
SET {t}x 1 PX 1                  +OK
pause 5
WATCH {t}x                       +OK
other: EXISTS {t}x               :0
pause 150
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# a watched key had expired already, and everything is dropped
SET {t}x 1 PX 1                  +OK
pause 5
WATCH {t}x                       +OK
other: FLUSHDB                   +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# a watched key had expired already, and is made anew
SET {t}x 1 PX 1                  +OK
pause 5
WATCH {t}x                       +OK
other: SET {t}x 1                +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *-1

# a key that was read is changed after it expired
SET {t}x 1 PX 100                +OK
WATCH {t}x                       +OK
GET {t}x                         $1|1
pause 150
other: SET {t}x 1                +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *-1
"""

# What happens to a watched {t}x that is "1", by another client and by the one that watches; then EXEC answers null.
CHANGES = """
SET {t}x 2 | SET {t}x 1 | SET {t}x 1 XX | SET {t}x 2 KEEPTTL | SET {t}x 2 GET | SETEX {t}x 100 1 | PSETEX {t}x 9999 1
GETSET {t}x 1 | APPEND {t}x 2 | SETRANGE {t}x 0 1 | INCR {t}x | DECRBY {t}x 5 | INCRBY {t}x 0 | INCRBYFLOAT {t}x 0.5
MSET {t}y 1 {t}x 1 | DEL {t}x | UNLINK {t}y {t}x | GETDEL {t}x | GETEX {t}x EX 100 | EXPIRE {t}x 100 | PEXPIRE {t}x 99999
EXPIREAT {t}x 4102444800 | PEXPIREAT {t}x 4102444800000 | EXPIRE {t}x -1 | EXPIRE {t}x 100 NX | RENAME {t}x {t}z
RENAME {t}e {t}x | COPY {t}e {t}x REPLACE | FLUSHALL | FLUSHDB | FLUSHALL ASYNC
"""

# The same, and EXEC goes ahead.
KEEPS = """
GET {t}x | MGET {t}x {t}y | SET {t}x 2 NX | SETNX {t}x 2 | MSETNX {t}y 1 {t}x 1 | SET {t}y 1 | DEL {t}y | GETEX {t}x
SETRANGE {t}x 9999999999 a | INCRBY {t}x word | DECRBY {t}x -9223372036854775808 | SET {t}x 1 EX 0 | SET {t}x | TOUCH {t}x
PERSIST {t}x | EXPIRE {t}x 100 XX | EXPIRE {t}x word | RENAMENX {t}e {t}x | COPY {t}e {t}x | COPY {t}x {t}y | TTL {t}x
EXISTS {t}x | TYPE {t}x | OBJECT ENCODING {t}x | NOSUCH {t}x | PING | SCAN 0
"""

# What happens to a watched {t}x that is not there.
CHANGES_MISSING = """
SET {t}x 1 | SETNX {t}x 1 | INCR {t}x | APPEND {t}x 1 | MSETNX {t}x 1 {t}y 1 | RENAME {t}e {t}x | COPY {t}e {t}x
"""
KEEPS_MISSING = """
SET {t}x 1 XX | DEL {t}x | GETDEL {t}x | EXPIRE {t}x 1 | PERSIST {t}x | GET {t}x | FLUSHALL | FLUSHDB | RENAME {t}x {t}y
"""

# On a node of a cluster: {near} and {also} are keys of two slots there, {far} is another node's.
SLOTS = """
# another node's key is refused when it is queued
MULTI                            +OK
SET {near} 1                     +QUEUED
SET {far} 1                      {moved}
EXEC                             {aborted}
EXEC                             -ERR EXEC without MULTI
EXISTS {near}                    :0

# DISCARD after that
MULTI                            +OK
SET {far} 1                      {moved}
DISCARD                          +OK
PING                             +PONG

# keys of two slots
MULTI                            +OK
SET {near} 1                     +QUEUED
SET {also} 1                     +QUEUED
EXEC                             {crossed}
EXEC                             -ERR EXEC without MULTI
EXISTS {near}                    :0
EXISTS {also}                    :0

# keys of two slots in one command
MULTI                            +OK
MSET {near} 1 {also} 1           {crossed}
EXEC                             {aborted}
EXISTS {near}                    :0

# keys of two slots, discarded
MULTI                            +OK
SET {near} 1                     +QUEUED
SET {also} 1                     +QUEUED
DISCARD                          +OK
EXISTS {near}                    :0

# watching another node's key
WATCH {far}                      {moved}
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# watching keys of two slots at once
WATCH {near} {also}              {crossed}
other: SET {near} 1              +OK
MULTI                            +OK
PING                             +QUEUED
EXEC                             *1|+PONG

# a watched key of another slot cannot be looked at in the same moment: Redis can, since it does one thing at a time
WATCH {also}                     +OK
MULTI                            +OK
SET {near} 1                     +QUEUED
EXEC                             {crossed}
EXISTS {near}                    :0
"""


class Target:
    """A server to play to: where, as whom, and what the placeholders stand for."""

    def __init__(self, name, port, login=(), **stands_for):
        self.name, self.port, self.login, self.stands_for = name, port, login, {**WORDS, **stands_for}

    def connect(self, protocol=2):
        """A client that is let in."""
        client = lab.Resp(self.port, 30)
        said = client.call("HELLO", protocol, *(["AUTH", *self.login] if self.login else []))
        if isinstance(said, lab.RespError):
            client.close()
            raise lab.Failed(f"{self.name}: HELLO: {said}")
        return client

    def fill(self, text):
        """A script for this server."""
        for placeholder, stands_for in self.stands_for.items():
            text = text.replace("{" + placeholder + "}", stands_for)
        return text


def cases(text):
    """(name, lines) of each case."""
    for block in text.strip("\n").split("\n\n"):
        name, *lines = block.split("\n")
        yield name.removeprefix("# "), lines


def watched(text, before, outcome):
    """A case for each of these commands, which another client sends, then the one that watches."""
    for command in (part.strip() for part in text.replace("\n", "|").split("|") if part.strip()):
        for who in ("other: ", ""):
            first = ["SET {t}e 5  +OK", "SET {t}x 1  +OK" if before == "there" else "DEL {t}x  :0", "WATCH {t}x  +OK"]
            lines = [*first, who + command, "MULTI  +OK", "PING  +QUEUED", f"EXEC  {outcome}"]
            yield f"{who}{command} on a watched key that is {before}", lines


def conformance():
    """All cases for one server."""
    yield from cases(CASES)
    yield from watched(CHANGES, "there", "*-1")
    yield from watched(KEEPS, "there", "*1|+PONG")
    yield from watched(CHANGES_MISSING, "missing", "*-1")
    yield from watched(KEEPS_MISSING, "missing", "*1|+PONG")


def raw(client):
    """The next reply as it came."""
    line = client.line()
    parts, kind = [line + b"\r\n"], line[:1]
    if kind == b"$" and line != b"$-1":
        size = int(line[1:]) + 2
        parts.append(client.file.read(size))
        if len(parts[1]) < size:
            raise lab.Gone("closed within a bulk")
    elif kind in b"*~>%":
        parts += [raw(client) for _ in range(int(line[1:]) * (2 if kind == b"%" else 1))]
    return b"".join(parts)


def alike(came, expected, protocol):
    """Whether a raw reply is the one of the script."""
    wanted = expected.encode().split(b"|")
    if protocol == 3:
        wanted = [b"_" if line in NULLS else line for line in wanted]
    lines = came.removesuffix(b"\r\n").split(b"\r\n")
    return len(lines) == len(wanted) and all(line in (b"~", got) for line, got in zip(wanted, lines, strict=True))


def clean(target, lines):
    """Removes the keys that a case uses: {near} and the like, or what begins with {t}."""
    keys = {word for line in lines for word in line.partition("  ")[0].split() if word.startswith("{")}
    with target.connect() as client:
        for key in sorted(keys):
            # The other node's is refused.
            client.call("DEL", target.fill(key))


def play(target, protocol, lines):
    """Plays a case; what was wrong first, or None. The rest of it would only confuse."""
    clean(target, lines)
    clients = {"": target.connect(protocol), "other": target.connect(protocol)}
    try:
        for line in lines:
            command, _, expected = line.partition("  ")
            client = clients["other" if command.startswith("other: ") else ""]
            words, expected = target.fill(command.removeprefix("other: ")).split(), target.fill(expected.lstrip())
            if words[0] == "pause":
                time.sleep(int(words[1]) / 1000)
            elif words[0] == "close":
                client.close()
            elif words[0] == "closed":
                if not client.is_closed():
                    return "the connection is not closed"
            else:
                client.send(lab.encode(*words))
                came = raw(client)
                if expected and not alike(came, expected, protocol):
                    return f"{target.fill(command)}: {came[:300]!r}, Redis says {expected!r}"
    except OSError as error:
        return f"{target.fill(command)}: {error!r}"
    finally:
        for client in clients.values():
            client.close()
    return None


def alone(lines):
    """Whether a case can be sent as a whole."""
    return not any(line.startswith(("other:", "pause", "close")) for line in lines)


def play_at_once(target, protocol, lines):
    """Plays a case of one client in a single write."""
    clean(target, lines)
    pairs = [(target.fill(line.partition("  ")[0]).split(), target.fill(line.partition("  ")[2].lstrip())) for line in lines]
    with target.connect(protocol) as client:
        client.send(b"".join(lab.encode(*words) for words, _ in pairs))
        for words, expected in pairs:
            try:
                came = raw(client)
            except OSError as error:
                return f"{' '.join(words)}: {error!r}"
            if expected and not alike(came, expected, protocol):
                return f"{' '.join(words)}: {came[:300]!r}, Redis says {expected!r}"
    return None


def play_timed(target, protocol, lines):
    """Plays a case up to three times if it has pauses: a machine that stands still may miss when a key expires."""
    wrong = play(target, protocol, lines)
    for _ in range(2 if any(line.startswith("pause") for line in lines) else 0):
        wrong = wrong and play(target, protocol, lines)
    return wrong


def compare(checks, target, scripts):
    """Plays scripts in both protocols, and those of one client also at once; tells what is wrong first with each."""
    for name, lines in scripts:
        ways = [(play_timed, protocol, f"RESP{protocol}") for protocol in (2, 3)]
        if alone(lines):
            ways += [(play_at_once, protocol, f"RESP{protocol}, in one write") for protocol in (2, 3)]
        found = ((way, how(target, protocol, lines)) for how, protocol, way in ways)
        way, wrong = next(((way, wrong) for way, wrong in found if wrong), (None, None))
        checks.that(not wrong, f"{target.name}, {way}, {name}: {wrong}")
