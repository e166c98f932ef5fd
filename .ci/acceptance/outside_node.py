"""One node and ordinary clients, files and signals. Part of outside.py."""

import codecs
import contextlib
import json
import os
import re
import selectors
import shutil
import signal
import socket
import subprocess
import time

import lab
import redis

EXACT = 2**53


def node(place):
    """What clients ask of a node, and of its proxy endpoint."""
    for partitions in (4096, 256):
        with place.node(f"of-{partitions}", founding=["--partitions", partitions]) as one:
            place.attempt(cursors, one, partitions)
            if partitions == 256:
                for check in (transactions, caching, switching, microseconds, wrong_port, crowd):
                    place.attempt(check, one)


def cursors(place, one, partitions):
    """SCAN by clients whose numbers are doubles."""
    with lab.Resp(one.resp, 30) as client:
        for first in range(0, 12_000, 1000):
            client.pipeline([("SET", f"scan:{n}", "v") for n in range(first, first + 1000)])
    for door, port in (("a node", one.resp), ("the proxy", one.proxy)):
        with lab.Resp(port, 30) as client:
            seen, cursor, largest, ended = set(), 0, 0, False
            end = time.monotonic() + 60
            while not ended and time.monotonic() < end:
                cursor, keys = client.call("SCAN", f"{cursor:.0f}", "COUNT", 100)
                largest, cursor = max(largest, int(cursor)), float(cursor)
                seen.update(keys)
                ended = cursor == 0
            what = f"SCAN at {door}, {partitions} partitions"
            place.checks.that(largest < EXACT, f"{what}: a cursor is {largest}, which no double holds")
            place.checks.that(ended and len(seen) == 12_000, f"{what}: cursors as doubles find {len(seen)} of 12000 keys")


def transactions(place, one):
    """EXEC carries out what was queued and DISCARD does not; keys of several slots are refused as a whole, except at the proxy."""
    for door, port in (("a node", one.resp), ("the proxy", one.proxy)):
        for last, expected in (("EXEC", b"1"), ("DISCARD", None)):
            with lab.Resp(port) as client:
                client.call("DEL", "a")
                replies = client.pipeline([("MULTI",), ("INCR", "a"), (last,)])
                left = client.call("GET", "a")
                place.checks.that(left == expected, f"MULTI, INCR a, {last} at {door}: a is {left}, replies {replies}")
                place.checks.that(replies[:2] == ["OK", "QUEUED"], f"MULTI, INCR a at {door}: {replies}")
                after = client.pipeline([("INCR", "a"), ("PING",)])
                place.checks.that(after[1] == "PONG" and after[0] == (left and int(left) or 0) + 1, f"after {last} at {door}: {after}")
        with redis.Redis(port=port, socket_timeout=5) as client:
            client.delete("a")
            try:
                said = client.pipeline().incr("a").set("b", 1).execute()
            except redis.RedisError as error:
                said = error
            if port == one.proxy:
                place.checks.that(said == [1, True] and client.mget("a", "b") == [b"1"] * 2, f"redis-py's pipeline() at {door}: {said}")
            else:
                place.checks.that(isinstance(said, redis.RedisError), f"redis-py's pipeline() at {door} does not raise: {said}")
                place.checks.that(client.get("a") is None, f"redis-py's pipeline() at {door} raised and changed something")
            place.checks.that(client.ping(), f"redis-py after its pipeline() at {door}")


class Tracker(lab.Resp):
    """A connection in RESP3 that is told of keys that change."""

    def __init__(self, port):
        super().__init__(port)
        self.told = []
        self.call("HELLO", "3")

    def line(self):
        """Notices may come before any reply."""
        line = super().line()
        if not line.startswith(b">"):
            return line
        notice = [self.reply() for _ in range(int(line[1:]))]
        self.told += notice[1] or []
        return self.line()


def caching(place, one):
    """CLIENT CACHING is about the next command, whatever that is, CLIENT excepted."""
    for mode, said, between, told in [
        ("OPTOUT", "NO", None, False),
        ("OPTOUT", "NO", ["PING"], True),
        ("OPTOUT", "NO", ["GET"], True),
        ("OPTOUT", "NO", ["INCR", "{c}word"], True),
        ("OPTOUT", "NO", ["NOSUCH"], True),
        ("OPTOUT", "NO", ["CLIENT", "ID"], False),
        ("OPTIN", "YES", None, True),
        ("OPTIN", "YES", ["PING"], False),
        ("OPTIN", "YES", ["GET"], False),
        ("OPTIN", "YES", ["INCR", "{c}word"], False),
        ("OPTIN", "YES", ["NOSUCH"], False),
        ("OPTIN", "YES", ["CLIENT", "ID"], True),
    ]:
        with Tracker(one.resp) as reader, lab.Resp(one.resp) as writer:
            writer.call("MSET", "{c}k", "old", "{c}known", "old", "{c}word", "x")
            reader.call("CLIENT", "TRACKING", "ON", mode)
            reader.call("CLIENT", "CACHING", said)
            if between:
                reader.call(*between)
            reader.call("GET", "{c}k")
            if mode == "OPTIN":
                reader.call("CLIENT", "CACHING", "YES")
            reader.call("GET", "{c}known")
            writer.pipeline([("SET", "{c}k", "new"), ("SET", "{c}known", "new")])
            lab.until("the notice of a key that is surely known", 5, lambda r=reader: r.call("PING") and b"{c}known" in r.told)
            words = ", ".join([f"CACHING {said}", *([" ".join(between)] if between else []), "GET k"])
            place.checks.that((b"{c}k" in reader.told) == told, f"{mode}: {words}, k changes: told {not told}, not {told}")


def switching(place, one):
    """Tracking that is on may be turned on in another mode."""
    with Tracker(one.resp) as client:
        said = [client.call("CLIENT", "TRACKING", "ON"), client.call("CLIENT", "TRACKING", "ON", "OPTIN")]
        place.checks.that(said == ["OK", "OK"], f"CLIENT TRACKING ON, then ON OPTIN: {said}")


def microseconds(place, one):
    """TIME is in microseconds."""
    with lab.Resp(one.resp) as client:
        parts = {client.call("TIME")[1] for _ in range(200)}
    place.checks.that(any(not part.endswith(b"000") for part in parts), f"TIME has milliseconds only: {sorted(parts)[:3]}")


def wrong_port(place, one):
    """The port for clients, where `ctl` wants that for operators."""
    for name, port in (("RESP", one.resp), ("proxy", one.proxy)):
        code, said = lab.refused(place.predis, "ctl", "--addr", f"127.0.0.1:{port}", "cluster", "status")
        place.checks.that(code in (1, 2) and re.search(r"\bRESP\b", said), f"ctl at the {name} port ends with {code}: {said.strip()}")


def crowd(place, one, count=1000, limit_s=0.9):
    """Clients that all connect at once, as after a restart: none is left to try again a second later."""
    for port in (one.resp, one.proxy):
        ready, answered, began = selectors.DefaultSelector(), 0, time.monotonic()
        for _ in range(count):
            client = socket.socket()
            client.setblocking(False)
            client.connect_ex(("127.0.0.1", port))
            ready.register(client, selectors.EVENT_WRITE)
        while answered < count and time.monotonic() < began + 10:
            for key, event in ready.select(1):
                if event & selectors.EVENT_WRITE:
                    key.fileobj.send(b"PING\r\n")
                    ready.modify(key.fileobj, selectors.EVENT_READ)
                else:
                    answered += key.fileobj.recv(100) == b"+PONG\r\n"
                    ready.unregister(key.fileobj)
                    key.fileobj.close()
        took_s = time.monotonic() - began
        for key in list(ready.get_map().values()):
            key.fileobj.close()
        place.checks.that(
            answered == count and took_s <= limit_s, f"{answered} of {count} connections at once were answered in {took_s:.2f} s"
        )
        if ss := shutil.which("ss"):
            listening = subprocess.run([ss, "-ltnH", f"sport = :{port}"], capture_output=True, text=True, check=True).stdout.split()
            with open("/proc/sys/net/core/somaxconn", encoding="ascii") as file:
                allowed = min(count, int(file.read()))
            place.checks.that(int(listening[2]) >= allowed, f"no more than {listening[2]} connections may wait at a port")


def files(place):
    """Files and directories as people leave them."""
    place.attempt(configuration)
    place.attempt(again)
    place.attempt(hangup)


def configuration(place):
    """What editors and people make of a configuration file."""
    for what, text in [
        ("a number", b"memory = 1073741824\n"),
        ("a text", b'memory = "1gb"\n'),
        ("a byte order mark", codecs.BOM_UTF8 + b'memory = "1gb"\n'),
        ("CR LF", b'name = "one"\r\nmemory = "1gb"\r\n'),
        ("a byte order mark and CR LF", codecs.BOM_UTF8 + b'name = "one"\r\nmemory = "1gb"\r\n'),
    ]:
        path = place.folder / "predis.toml"
        path.write_bytes(text)
        done = subprocess.run([place.predis, "config", "check", "--json", path], capture_output=True, text=True, check=False)
        said = (done.stderr + done.stdout).strip()
        place.checks.that(done.returncode == 0, f"a configuration file with {what}: {done.returncode}, {said[:300]}")
        if done.returncode == 0:
            settings = {setting["setting"]: setting["value"] for setting in json.loads(done.stdout)["settings"]}
            known = str(settings["memory"]).lower() in ("1gb", "1073741824")
            place.checks.that(known, f"a configuration file with {what}: memory is {settings['memory']}")


def again(place):
    """`--bootstrap` stays in the line that starts a node, as in a unit file."""
    nodes = place.servers("again", 2)
    with lab.running(nodes):
        nodes[0].start()
        place.ready(nodes[:1])
        nodes[1].start()
        place.ready(nodes)
        for one in nodes:
            before = lab.status(place.predis, nodes[0].grpc)
            code, _ = one.terminate()
            place.checks.that(code == 0, f"node {one.number} ended with {code}")
            one.start_with = []
            one.more.append("--bootstrap")
            one.start()
            try:
                place.ready(nodes)
            except (lab.Failed, lab.Ended) as failure:
                place.checks.that(False, f"server --bootstrap on the directory of node {one.number}: {failure}")
                one.more.remove("--bootstrap")
                one.start()
                place.ready(nodes)
                continue
            after = lab.status(place.predis, nodes[0].grpc)
            who = [[now["cluster"], *((n["id"], n["name"], n["status"]) for n in now["nodes"])] for now in (before, after)]
            place.checks.that(who[0] == who[1], f"server --bootstrap on the directory of a member: {who[0]} is now {who[1]}")


def hangup(place):
    """The terminal of `predis up` is closed."""
    for stage in ("is up", "booting node=1"):
        temporary = place.folder / f"temporary-{stage.split()[0]}"
        temporary.mkdir()
        args = [f"TMPDIR={temporary}", place.predis, "up", "--base-port", place.base]
        up = lab.Process(shutil.which("env"), args, place.folder / "up.log")
        up.before_exec = lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL)
        with lab.running([up]):
            up.start()
            up.await_log(stage)
            up.child.send_signal(signal.SIGHUP)
            try:
                code = up.child.wait(20)
            except subprocess.TimeoutExpired:
                code = "nothing"
        place.checks.that(code == 0, f"SIGHUP at {stage!r} ends predis up with {code}")
        left = os.listdir(temporary)
        place.checks.that(not left, f"SIGHUP at {stage!r} leaves {left} in TMPDIR")
        up.log.unlink()


def web(place):
    """Pages in a browser can post to ports on loopback; what they send must not be taken for commands."""
    body = b"SET written by-a-page\r\n"
    head = b"POST / HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n" % len(body)
    for what, sent in (("a POST", head + body), ("a line Host:", b"Host: x\r\n" + body)):
        for door in ("resp", "proxy"):
            with place.node(f"{what.split()[-1].strip(':').lower()}-{door}") as one:
                place.attempt(posted, one, door, what, sent)


def posted(place, one, door, what, sent):
    """One page, at a node that has not seen another."""
    before = warnings(one)
    with lab.Resp(getattr(one, door)) as page:
        page.send(sent)
        try:
            ended = page.file.read() is not None
        except ConnectionResetError:
            ended = True
        except TimeoutError:
            ended = False
    with lab.Resp(one.resp) as client:
        written = client.call("GET", "written")
    place.checks.that(written is None, f"{what} at {door}: the SET in it was carried out")
    place.checks.that(ended, f"{what} at {door}: the connection goes on")
    with contextlib.suppress(lab.Failed):
        lab.until("there is a warning", 2, lambda: len(warnings(one)) > len(before))
    new = warnings(one)[len(before) :]
    place.checks.that(len(new) == 1, f"{what} at {door}: {len(new)} warnings in the log, not one: {new[:3]}")


def warnings(one):
    """The lines of its log that warn; a leader on a busy machine has something to say of its own."""
    lines = one.log.read_text(encoding="utf-8", errors="replace").splitlines()
    return [line for line in lines if " WARN " in line and "Raft leader" not in line]
