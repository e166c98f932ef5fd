"""What `predis ops` sends to others, as servers on loopback that hold it to the vendors' formats and limits see it.

usage: exporters.py PREDIS [PART ...] [--base-port 31601]

vendors   OTLP (read by opentelemetry-proto), Datadog, New Relic, a webhook, and CloudWatch (moto; botocore checks the
          signature), over TLS: series, an incident, hostile tags, traces with their parents, a rotated key
refusals  429, 413, 5xx, 403, 400, 500, a hang and a cut, each at a far side of its own: all is delivered once, or counted
outage    a far side is away until the queue overflows: the counts add up, the newest are kept, memory is bounded
restart   unsent items survive a stop and a kill -9, and arrive once and in order when the destination is back

Run it with a Python that has opentelemetry-proto, moto, flask, flask-cors, grpcio, grpcio-reflection and redis-py.
"""

import base64
import collections
import contextlib
import http.server
import json
import logging
import re
import secrets
import ssl
import threading
import time
import urllib.parse
import urllib.request

import boto3
import grpc
import lab
from admin import Admin
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from google.protobuf import json_format
from moto.server import ThreadedMotoServer
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from secured import Authority

TAG = "a\"b\\c,d&Action=x+%20<i>'"
QUEUE = 100_000
OTLP = {
    "metrics": (ExportMetricsServiceRequest, "Metrics", "metrics"),
    "logs": (ExportLogsServiceRequest, "Logs", "logRecords"),
    "traces": (ExportTraceServiceRequest, "Spans", "spans"),
}


class Ops(lab.Process):
    """One `predis ops`."""

    def __init__(self, predis, port, folder, node, config, more=()):
        self.port = port
        (folder / "ops.toml").write_text(config, encoding="utf-8")
        args = ["ops", "--addr", f"127.0.0.1:{node.grpc}", "--listen", f"127.0.0.1:{port}", "--every", "1s"]
        args += ["--config", folder / "ops.toml", "--state", folder / "ops.json", *more]
        super().__init__(predis, args, folder / "ops.log")

    def start(self):
        """Starts it, and waits for its console."""
        super().start()
        self.await_log("the console is at")
        lab.until("the console answers", 20, lambda: lab.http(self.port, "/assets/style.css"))

    def stored(self):
        """The contents of its state files, as text."""
        files = [path for top in self.log.parent.glob("ops.*") for path in (top, *top.rglob("*")) if path.is_file()]
        return "".join(path.read_text(encoding="latin-1") for path in files if path.suffix not in (".toml", ".log"))

    def polls_before(self, moment):
        """The number of polls before a Unix time that its history has."""
        return sum(at < moment for at, _ in json.loads(lab.http(self.port, "/api/series")[1])["nodes_up"]["latest"])

    def lanes(self, name=""):
        """The counts of the exports whose names begin so."""
        return [one for one in json.loads(lab.http(self.port, "/api/cluster")[1])["exports"] if one["name"].startswith(name)]


class FarSide(http.server.ThreadingHTTPServer):
    """Keeps the items that `read` finds in a request, by path, unless `trouble` has a status and a body to answer with."""

    def __init__(self, read, paper=None, trouble=lambda body: None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.read, self.trouble, self.key = read, trouble, secrets.token_hex(16)
        self.items, self.wrong, self.times = collections.defaultdict(list), [], []
        self.url = f"{'https' if paper else 'http'}://127.0.0.1:{self.server_port}"
        if paper:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(paper.certificate, paper.key)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(http.server.BaseHTTPRequestHandler):
    """One request to a far side."""

    def do_POST(self):
        """Answers; with a status of 0 it only closes."""
        side, body = self.server, self.rfile.read(int(self.headers["content-length"]))
        side.times.append(time.monotonic())
        answer = side.trouble(body)
        try:
            side.items[self.path] += [] if answer else side.read(side.key, self.path, self.headers, body)
        except PermissionError:
            answer = 403, ""
        except (AssertionError, KeyError, ValueError, OSError, json_format.ParseError) as error:
            side.wrong.append(f"{self.path}: {error!r} in {body[:300]}")
            answer = 400, ""
        status, text = answer or (200, "{}")
        wait = "retry-after: 5\r\n" if status == 429 else ""
        with contextlib.suppress(OSError):
            self.wfile.write(f"HTTP/1.1 {status} -\r\n{wait}content-length: {len(text)}\r\n\r\n{text}".encode() if status else b"")


def admitted(is_right, headers, body, most_bytes):
    """The JSON of a request that has the right key."""
    if not is_right:
        raise PermissionError
    assert headers["content-type"] == "application/json" and len(body) <= most_bytes
    return json.loads(body)


def is_recent(seconds):
    """Whether a time is in the right unit."""
    return -5 < time.time() - seconds < 600


def otlp(key, path, headers, body):
    """OTLP/HTTP in JSON, which is protobuf's but for ids in hex."""
    sent = admitted(headers["authorization"] in (None, f"Bearer {key}"), headers, body, 4 << 20)
    message, kind, records = OTLP[path.removeprefix("/v1/")]
    json_format.Parse(re.sub(rb'(?<=Id":")\w+', lambda found: base64.b64encode(bytes.fromhex(found[0].decode())), body), message())
    assert all(is_recent(int(nanos) / 1e9) for nanos in re.findall(rb'UnixNano":"(\d+)', body))
    (whole,) = sent[f"resource{kind}"]
    return [{**one, "resource": whole["resource"]} for scope in whole[f"scope{kind}"] for one in scope[records]]


def datadog(key, path, headers, body):
    """Series of version 2, events and service checks."""
    sent = admitted(headers["dd-api-key"] == key, headers, body, 512_000)
    if path == "/api/v2/series":
        for one in sent["series"]:
            assert re.fullmatch(r"[a-z][\w.]{,199}", one["metric"]) and one["type"] in range(4)
            assert all(isinstance(point["timestamp"], int) and is_recent(point["timestamp"]) for point in one["points"])
        return sent["series"]
    if path == "/api/v1/events":
        assert sent["title"] and len(sent["text"]) <= 4000 and len(sent["aggregation_key"]) <= 100
        assert sent["alert_type"] in ("error", "warning", "info", "success") and is_recent(sent["date_happened"])
        return [sent]
    assert path == "/api/v1/check_run" and all(one["check"] and one["host_name"] and one["status"] in range(4) for one in sent)
    return sent


def newrelic(key, path, headers, body):
    """The metric, event and trace APIs."""
    sent = admitted(headers["api-key"] == key, headers, body, 10**6)
    if path == "/v1/accounts/7/events":
        assert all(re.fullmatch(r"[\w: ]+", one["eventType"]) and is_recent(one["timestamp"]) for one in sent)
        assert all(isinstance(value, str | int | float) for one in sent for value in one.values())
        return sent
    kind, needed = {"/metric/v1": ("metrics", {"name", "type", "value"}), "/trace/v1": ("spans", {"id", "trace.id"})}[path]
    items = [{**one, "common": block["common"]} for block in sent for one in block[kind]]
    assert all(needed <= set(one) and is_recent(one["timestamp"] / 1e3) for one in items)
    return items


def webhook(_key, _path, headers, body):
    """One event."""
    return [admitted(True, headers, body, 40_000)]


def cloudwatch(moto):
    """Checks signature and limits, and hands the request on to moto."""

    def read(key, path, headers, body):
        names, signature = re.search(r"SignedHeaders=(\S+), Signature=(\w+)", headers["authorization"]).groups()
        request = AWSRequest("POST", f"https://{headers['host']}{path}", {name: headers[name] for name in names.split(";")}, body)
        request.context["timestamp"] = headers["x-amz-date"]
        auth = SigV4Auth(Credentials("TEST", key), "monitoring", "us-east-1")
        assert auth.signature(auth.string_to_sign(request, auth.canonical_request(request)), request) == signature
        assert f"Credential={auth.scope(request)}," in headers["authorization"] and headers["x-amz-security-token"] == "a/b+c=="
        assert len(body) <= 10**6 and b"MetricData.member.1001." not in body and b"Dimensions.member.31." not in body
        passed = {name: headers[name] for name in ("authorization", "content-type")}
        urllib.request.urlopen(urllib.request.Request(moto, body, passed), timeout=30).close()
        return urllib.parse.parse_qs(body.decode())["Action"]

    return read


def start(predis, base, folder, stack, count):
    """A cluster that ends with the part."""
    nodes = stack.enter_context(lab.running(lab.servers(predis, base, folder, count, proxy=True, founding=["--partitions", "16"])))
    for node in nodes:
        node.start()
    lab.await_cluster(predis, nodes, 90)
    return nodes


def begin(stack, process):
    """Starts a process that ends with the part."""
    stack.enter_context(lab.running([process]))
    process.start()
    return process


def start_moto(port: int, stack: contextlib.ExitStack) -> str:
    """Starts an empty mock of AWS that ends with the part, and returns its URL."""
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    moto, url = ThreadedMotoServer("127.0.0.1", port, verbose=False), f"http://127.0.0.1:{port}"
    moto.start()
    stack.callback(moto.stop)
    # All of moto's servers in a process share their state.
    urllib.request.urlopen(f"{url}/moto-api/reset", b"", timeout=30).close()
    return url


def traces(checks, nodes, spans, at_newrelic):
    """Commands, directly and through the proxy, and an admin call."""
    parent, wanted = "00f067aa0ba902b7", {}

    def context(*names):
        trace = secrets.token_hex(16)
        wanted[trace] = list(names)
        return f"00-{trace}-{parent}-{'01' if names else '00'}"

    ranges = lab.slot_map(nodes[0].resp)
    for key in lab.partition_keys(16)[::2]:
        for port in (nodes[0].proxy, next(port for first, last, port in ranges if first <= lab.key_slot(key) <= last)):
            with lab.Resp(port) as client:
                commands = [("PREDIS.TRACE", context("SET", "replicate")), ("SET", key, 1), ("STRLEN", key)]
                commands += [("PREDIS.TRACE", context()), ("GET", key), ("PREDIS.TRACE", context("GET")), ("GET", key)]
                said = client.pipeline(commands)
                checks.that(said == ["OK", "OK", 1, "OK", b"1", "OK", b"1"], f"traced commands: {said}")
    with lab.Resp(nodes[0].resp) as client:
        for text in ("", "é" * 27 + "x", f"00-{'0' * 32}-{parent}-01", f"ff-{'1' * 32}-{parent}-01", f"00-+{'1' * 31}-{parent}-01"):
            checks.that(isinstance(client.call("PREDIS.TRACE", text), lab.RespError), f"the context {text!r} is taken")
    with grpc.insecure_channel(f"127.0.0.1:{nodes[1].grpc}") as channel:
        Admin(channel).call("Cluster.Status", metadata=[("traceparent", context("predis.admin.v1.Cluster/Status"))])
    with contextlib.suppress(lab.Failed):
        lab.until("the spans", 15, lambda: len(spans) == len(at_newrelic) >= sum(map(len, wanted.values())))
    for trace, names in wanted.items():
        own = sorted((one for one in spans if one["traceId"] == trace), key=lambda one: one["name"])
        chain = list(zip(names, [parent] + [one["spanId"] for one in own], strict=False))
        came = [(one["name"], one["parentSpanId"]) for one in own]
        checks.that(came == chain, f"spans and parents: {came}, not {chain}")
    same = {(one["id"], one["attributes"]["parent.id"]) for one in at_newrelic}
    checks.that(same == {(one["spanId"], one["parentSpanId"]) for one in spans}, "New Relic has other spans than OTLP")
    checks.that("probe:" not in str(spans), "a span names a key")


def vendors(predis, base, folder, checks, stack):
    """Each API gets what is its own."""
    moto_url = start_moto(base + 8, stack)
    aws = boto3.client("cloudwatch", "us-east-1", endpoint_url=moto_url, aws_access_key_id="TEST", aws_secret_access_key="test")
    nodes, paper = start(predis, base, folder, stack, 3), Authority(predis, folder / "certs").issue("member", "far")
    sides = otel, dog, relic, hook, cloud = [FarSide(read, paper) for read in (otlp, datadog, newrelic, webhook, cloudwatch(moto_url))]
    throttled = [(400, "<Code>Throttling</Code>")]
    cloud.trouble = lambda body: throttled.pop() if throttled and b"PutMetricAlarm" in body else None
    stranger = FarSide(otlp, Authority(predis, folder / "strange").issue("member", "far"))
    profile = f"[default]\naws_access_key_id = TEST\naws_secret_access_key = {cloud.key}\naws_session_token = a/b+c=="
    for name, text in {"otel": otel.key, "dog": dog.key, "relic": relic.key, "hook": f"{hook.url}/{hook.key}", "aws": profile}.items():
        (folder / name).write_text(text + "\r\n", encoding="ascii")
    config = f"""authorities_file = "{paper.authority}"
        tags = {{ env = {json.dumps(TAG)} }}
        export = [
            {{ to = "otlp", url = "{otel.url}/", token_file = "{folder}/otel" }},
            {{ to = "datadog", url = "{dog.url}", key_file = "{folder}/dog" }},
            {{ to = "newrelic", url = "{relic.url}", key_file = "{folder}/relic", account = 7 }},
            {{ to = "webhook", url_file = "{folder}/hook" }},
            {{ to = "cloudwatch", url = "{cloud.url}", region = "us-east-1", credentials_file = "{folder}/aws" }},
            {{ to = "otlp", url = "{stranger.url}" }},
        ]"""
    ops = begin(stack, Ops(predis, base + 9, folder, nodes[0], config))
    traces(checks, nodes, otel.items["/v1/traces"], relic.items["/trace/v1"])
    dog.key = secrets.token_hex(16)
    lab.until("the old key is refused", 20, lambda: ops.lanes("datadog metrics")[0]["error"] == "status 403", 0.3)
    (folder / "dog").write_text(dog.key, encoding="ascii")
    nodes[2].kill()
    wanted = [(otel, "/v1/metrics", "predis.nodes_up"), (dog, "/api/v2/series", "node:node-1"), (relic, "/metric/v1", "predis.keys")]
    wanted += [(otel, "/v1/logs", "node-down"), (dog, "/api/v1/events", "node-down"), (relic, "/v1/accounts/7/events", "node-down")]
    for side, path, words in [*wanted, (dog, "/api/v1/check_run", '"status": 2'), (hook, f"/{hook.key}", "node-3")]:
        items = side.items[path]
        lab.until(f"{words} at {path}", 30, lambda side=side, words=words, items=items: side.wrong or words in json.dumps(items), 0.3)
        checks.that(all(json.dumps(TAG)[1:] in json.dumps(one) for one in items), f"{path}: the tag is changed")
    tag = [{"Name": "env", "Value": TAG}]
    asked = {"Namespace": "Predis", "MetricName": "predis.nodes_up", "Dimensions": tag, "Statistics": ["Maximum"], "Period": 1200}
    points = aws.get_metric_statistics(**asked, StartTime=time.time() - 600, EndTime=time.time() + 600)["Datapoints"]
    checks.that([one["Maximum"] for one in points] == [3], f"nodes at CloudWatch: {points}")
    alarms = [(one["MetricName"], one["Dimensions"]) for one in aws.describe_alarms()["MetricAlarms"]]
    checks.that(alarms == [("predis.open_incidents", tag)] and cloud.items["/"].count("PutMetricAlarm") == 1, f"alarms: {alarms}")
    checks.that(not stranger.times and ops.lanes("otlp metrics")[1]["error"], "a stranger's certificate is trusted")
    checks.that(not any(one["dropped"] for one in ops.lanes()), f"something was dropped: {ops.lanes()}")
    shown = ops.tail(10_000) + str(ops.lanes()) + ops.stored()
    for side in sides:
        checks.that(not side.wrong, f"against the format: {side.wrong[:1]}")
        checks.that(side.key not in shown, "a credential is shown")


def points_of(side):
    """What tells the points that have come apart, in their order."""
    return [(one["name"], str(one["gauge"])) for one in side.items["/v1/metrics"]]


def exports(sides):
    """A configuration with OTLP to each."""
    return "".join(f'[[export]]\nto = "otlp"\nurl = "{side.url}"\n' for side in sides)


def refusals(predis, base, folder, checks, stack):
    """Each troubled far side is compared with one that is well."""

    def first(*answers):
        left = list(answers)
        return lambda body: left.pop(0) if left else None

    hangs = first(15)
    troubles = {
        "well": first(), "429": first((429, "")), "5xx": first((502, ""), (503, ""), (504, "")), "403": first((403, "")),
        "cut": first((0, "")), "413": lambda body: (413, "") if len(body) > 2000 else None, "400": first((400, "")),
        "hang": lambda body: (seconds := hangs(body)) and (time.sleep(seconds) or 0, ""),
        "500": first((500, '{"message": "cannot parse the point"}')),
    }
    sides = {name: FarSide(otlp, trouble=trouble) for name, trouble in troubles.items()}
    partial = FarSide(otlp, trouble=first((200, '{"partialSuccess":{"rejectedDataPoints":"2"}}')))
    (node,) = start(predis, base, folder, stack, 1)
    ops = begin(stack, Ops(predis, base + 9, folder, node, exports([*sides.values(), partial])))
    lab.until("each has got something", 60, lambda: all(map(points_of, sides.values())), 0.3)
    whole = points_of(sides["well"])
    lab.until("each has caught up", 30, lambda: all(whole[-1] in points_of(side) for side in sides.values()), 0.3)
    *lanes, last = ops.lanes("otlp metrics")
    for (name, side), lane in zip(sides.items(), lanes, strict=True):
        rest = whole[lane["dropped"] :]
        checks.that(points_of(side)[: len(rest)] == rest, f"{name}: points are lost uncounted, doubled or out of order")
        checks.that((lane["dropped"] > 0) == (name in ("400", "403", "500")), f"{name}: {lane}")
    checks.that("status 500: cannot parse the point" in ops.tail(10_000), "the reason for a rejection is not logged")
    checks.that(last["dropped"] == 2, f"a partial success: {last}")
    pauses = {name: [b - a for a, b in zip(side.times, side.times[1:], strict=False)] for name, side in sides.items()}
    checks.that(pauses["429"][0] >= 5, "Retry-After is not heeded")
    checks.that(0.9 < pauses["5xx"][0] < pauses["5xx"][2], f"pauses do not grow: {pauses['5xx']}")
    checks.that(pauses["hang"][0] < 15 and max(pauses["well"]) < 6, "a hang is waited out, or holds up others")
    checks.that(ops.terminate()[0] == 0, "it does not stop well")
    came, stopped = sum(name == "predis.nodes_up" for name, _ in points_of(sides["well"])), time.time()
    looks = begin(stack, Ops(predis, base + 9, folder, node, "")).polls_before(stopped)
    checks.that(came == looks, f"after a stop {came} of {looks} looks have been exported")


def outage(predis, base, folder, checks, stack):
    """Spans fill the queue in seconds, where series would take hours."""
    side, (node,) = FarSide(otlp, trouble=lambda body: (503, "")), start(predis, base, folder, stack, 1)
    ops = begin(stack, Ops(predis, base + 9, folder, node, exports([side])))
    client, made, step = stack.enter_context(lab.Resp(node.resp, 30)), 0, 5000

    def counted():
        (lane,) = ops.lanes("otlp traces")
        return lane["sent"], lane["waiting"], lane["dropped"]

    lab.until("it has looked", 20, lambda: ops.lanes()[0]["waiting"] > 50, 0.2)
    resident = {0: ops.rss_bytes()}
    while made < 2 * QUEUE:
        contexts = (f"00-{made + number + 1:032x}-{1:016x}-01" for number in range(step))
        client.pipeline([command for context in contexts for command in (("PREDIS.TRACE", context), ("GET", "key"))])
        made += step
        lab.until(f"{made} spans are counted", 20, lambda made=made: sum(counted()) == made, 0.1)
        resident[made] = ops.rss_bytes()
    checks.that(counted() == (0, QUEUE, QUEUE), f"sent, waiting, dropped: {counted()}")
    checks.that(resident[made] - resident[0] < 64e6, f"resident bytes: {resident}")
    checks.that(len(side.times) < 30, f"{len(side.times)} tries")
    side.trouble = lambda body: None
    lab.until("the queue is empty", 180, lambda: counted() == (QUEUE, 0, QUEUE), 1)
    came = {int(one["traceId"], 16) for one in side.items["/v1/traces"]}
    # One batch may have been under way while older ones were dropped.
    checks.that(len(came) == QUEUE and sum(number <= QUEUE for number in came) <= 1000, "not the newest have come")
    points = side.items["/v1/metrics"]
    drops = lambda: [one["gauge"]["dataPoints"][0]["asDouble"] for one in points if one["name"] == "predis.export_dropped"]  # noqa: E731
    lab.until("the far side is told of the drops", 90, lambda: QUEUE in drops(), 1)
    checks.that(ops.lanes()[0]["dropped"] == 0 and "status 503" in ops.tail(), "series are dropped, or the outage is not logged")
    each, sizes = len(points) / len(drops()), "/".join(f"{resident[count] / 1e6:.0f}" for count in (0, QUEUE, made))
    print(f"  {sizes} MB empty/full/overflowed; {each:.0f} points a look: at one in 5 s the queue holds {QUEUE / each / 720:.1f} h")


def restart(predis, base, folder, checks, stack):
    """The destination is unavailable while `ops` is stopped once and killed once."""
    side = FarSide(otlp, trouble=lambda body: (503, ""))
    (node,) = start(predis, base, folder, stack, 1)
    ops = begin(stack, Ops(predis, base + 9, folder, node, exports([side])))
    client = stack.enter_context(lab.Resp(node.resp, 30))

    def waiting():
        return ops.lanes("otlp traces")[0]["waiting"]

    def queue_spans(first, last):
        contexts = (f"00-{number:032x}-{1:016x}-01" for number in range(first, last + 1))
        client.pipeline([command for context in contexts for command in (("PREDIS.TRACE", context), ("GET", "key"))])
        lab.until(f"{last} spans are queued", 20, lambda: waiting() == last, 0.1)

    def start_again():
        ops.log.unlink()
        ops.start()

    lab.until("it has polled", 20, lambda: ops.lanes()[0]["waiting"] > 50, 0.2)
    queue_spans(1, 3000)
    checks.that(ops.terminate()[0] == 0 and "waiting=3000" in ops.tail(), f"the stop does not log the queue: {ops.tail()}")
    stopped = time.time()
    start_again()
    checks.that(waiting() == 3000, f"{waiting()} of 3000 spans survived a stop")
    queue_spans(3001, 5000)
    # Queues reach the disk within about a second.
    time.sleep(3)
    ops.kill()
    side.trouble = lambda body: None
    start_again()
    lab.until("the queues are empty", 30, lambda: not any(one["waiting"] for one in ops.lanes()), 0.1)
    checks.that(not any(one["dropped"] for one in ops.lanes()), f"something was dropped: {ops.lanes()}")
    # What was sent must not be sent again by the next process.
    ops.terminate()
    start_again()
    lab.until("the next process has sent points", 20, lambda: ops.lanes("otlp metrics")[0]["sent"], 0.2)

    numbers = [int(one["traceId"], 16) for one in side.items["/v1/traces"]]
    checks.that(sorted(numbers) == list(range(1, 5001)), f"{len(numbers)} spans arrived, {len(set(numbers))} different ones")
    gauges = [one["gauge"] for one in side.items["/v1/metrics"] if one["name"] == "predis.nodes_up"]
    times = [int(gauge["dataPoints"][0]["timeUnixNano"]) / 1e9 for gauge in gauges]
    checks.that(times == sorted(set(times)), "points are doubled or out of order")
    arrived, polls = sum(at < stopped for at in times), ops.polls_before(stopped)
    checks.that(arrived == polls > 0, f"{arrived} of the first process's {polls} polls have been exported")
    checks.that(not side.wrong, f"against the format: {side.wrong[:1]}")


def run(part, predis, base, folder, checks):
    """One part; what ends it early is a failed check."""
    try:
        with contextlib.ExitStack() as stack:
            part(predis, base, folder, checks, stack)
    except Exception as failure:
        logging.exception(part.__name__)
        checks.that(False, f"{part.__name__}: {type(failure).__name__}")


if __name__ == "__main__":
    parts = (vendors, refusals, outage, restart)
    lab.run_parts("exporters", {part.__name__: part for part in parts}, 31601, run)
