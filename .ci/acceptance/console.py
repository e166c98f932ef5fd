"""What an operator sees: the console in a browser, the commands that look into a node, doctor, evidence, Prometheus's files.

usage: console.py PREDIS [PART ...] [--base-port 31101]

changes     a model and a rollout on the page
story       a secured cluster: login; a node is killed, and console, webhook and audit agree; all are killed
insight     SLOWLOG, LATENCY, MONITOR, MEMORY STATS, hot and big keys; no tenant sees another's, and nobody a token
doctor      against Predis, Redis and Valkey, which it must not change; evidence
monitoring  the tests of the alerts; what alerts and dashboard name is on a node's page (the GPU's: see device.py;
            the models': see tests/ops/test_export_events.py)

CHROMIUM, PROMTOOL, REDIS_CLI, REDIS_SERVER and VALKEY_SERVER name programs that are not on the PATH; without one, what needs
it is skipped with a message. PICTURES names a folder for pictures of the pages. Needs playwright, and what exporters.py does.
"""

import contextlib
import hashlib
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys

import lab
import redis
from exporters import FarSide, Ops, begin, run, start, webhook
from secured import Secured, words

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness.browser import check_appearance, open_page, visit
from ops.clusters import HOSTILE, MARKUP
from ops.clusters import start_traffic as load
from ops.pages import follow_incident, forgetting_rules

MONITORING = pathlib.Path(__file__).resolve().parents[2] / "ops/monitoring"
# Other processes have these metrics, or nodes with a `tls-port` or with measured misses. They are looked up in the reference.
NOT_ON_THESE_NODES = ("predis_console_", "predis_trainer_", "predis_backup_", "predis_tls_port_", "predis_pattern_")


def program(name):
    """Where it is, if anywhere."""
    found = os.environ.get(name.upper().replace("-", "_")) or shutil.which(name)
    if not found:
        print(f"  skipped: what needs {name}")
    return found


def browse(stack, checks):
    """A tab in which no script may fail or open a dialog; None without a browser."""
    if not (chromium := program("chromium")):
        return None
    return stack.enter_context(open_page(chromium))


def changes(predis, base, folder, checks, stack):
    """A model and a rollout come onto a page that is open."""
    if not (page := browse(stack, checks)):
        return
    (node,) = start(predis, base, folder, stack, 1)
    green = begin(stack, lab.Server(predis, 2, base, folder, ["--join", f"127.0.0.1:{node.grpc}"], ["--group", "green"]))
    url = f"http://127.0.0.1:{begin(stack, Ops(predis, base + 9, folder, node, '')).port}"
    visit(page, f"{url}/learning")
    chance, trace, model = random.Random(1), folder / "trace.csv", folder / "model.json"
    trace.write_text("time,key,size\n" + "".join(f"{at},{int(9000 ** chance.random())},200\n" for at in range(30_000)))
    lab.refused(predis, "train", trace, "--out", model, "--key", folder / "key", timeout_s=120)
    added = json.loads(lab.ctl(predis, node.grpc, "--json", "models", "add", str(model)))
    page.get_by_text(added["model"][:8]).first.wait_for()
    visit(page, f"{url}/rollouts")
    lab.until("green is ready", 30, green.ready, 0.2)
    lab.ctl(predis, node.grpc, "rollouts", "start", "--from", "blue", "--to", "green", "--step", "50%", "--no-wait")
    page.get_by_text("8 of 16").first.wait_for()
    check_appearance(page, "changes")


def secured(predis, base, folder, stack, tenant="shop"):
    """A cluster with TLS, users and a second tenant, and the flags by which its admin reaches it."""
    cluster = Secured(predis, folder, base)
    stack.enter_context(lab.running(cluster.nodes))
    stack.callback(cluster.close)
    cluster.start()
    flags = [*Secured.tls(cluster.paper)[:-2], "--token-file", str(cluster.token_path)]
    lab.ctl(predis, cluster.nodes[0].grpc, *flags, "tenants", "create", tenant)
    return cluster, flags


def story(predis, base, folder, checks, stack):
    """`predis ops` loses the very node that it was pointed at."""
    if not (page := browse(stack, checks)):
        return
    tenant, hook, url = "shop" * 16, FarSide(webhook), f"http://127.0.0.1:{base + 9}"
    cluster, flags = secured(predis, base, folder, stack, tenant)
    shop, operator = cluster.user("shop", "admin", tenant), cluster.user("watcher", "operator")
    load(stack, lambda: cluster.raw(cluster.nodes[0].proxy, ("shop", shop)), "front-page")
    ops = begin(stack, Ops(predis, base + 9, folder, cluster.nodes[2], forgetting_rules(folder, hook), flags))

    def log_in(token):
        page.goto(url)
        page.locator("#main, input:focus").first.wait_for()
        if page.locator("input:focus").count():
            page.locator("input:focus").fill(token)
            page.keyboard.press("Enter")
            page.locator("#main, [role=alert]:not(:empty)").first.wait_for()
        return page.locator("#main").count()

    def open_hot_keys():
        visit(page, f"{url}/keys?tab=hot")

    for path in ("/", "/roi", "/api/cluster", "/api/roi", "/api/series"):
        checks.that(lab.http(ops.port, path)[0] == 401, f"{path} needs no token")
    for who, token in (("a tenant's admin", shop), ("a writer", cluster.user("writer", "read_write")), ("nobody", MARKUP)):
        checks.that(not log_in(token) and page.get_by_role("alert").count() and token not in page.content(), f"the login of {who}")
    check_appearance(page, "login")
    checks.that(log_in(cluster.admin_token), "the admin is kept out")
    open_hot_keys()
    page.get_by_text("front-page").first.wait_for()
    checks.that(cluster.admin_token not in str(page.context.cookies()) and not page.evaluate("document.cookie"), "the cookie")
    page.get_by_text("Log out").click()
    page.locator("[name=token]").wait_for()
    checks.that(log_in(operator), "an operator is kept out")
    open_hot_keys()
    checks.that("front-page" not in page.content(), "an operator sees a tenant's keys")
    checks.that(page.request.get(f"{url}/api/cluster").ok, "an operator cannot read /api/cluster")
    denials = [line for node in cluster.nodes for line in node.tail(10_000).splitlines() if "access denied" in line]
    checks.that(not any("watcher" in line and "Audit" in line for line in denials), f"an operator's visit is denied: {denials}")
    visit(page, f"{url}/nodes/node-1")
    denied = page.request.post(f"{url}/api/nodes/1/mode", data={"mode": "draining"})
    checks.that(page.get_by_role("button", name="Drain").is_disabled() and denied.status == 403, "an operator may drain a node")
    lab.ctl(predis, cluster.nodes[0].grpc, *flags, "users", "update", "watcher", "--disable")
    page.locator("[name=token]").wait_for()
    log_in(cluster.admin_token)
    lab.until("there is some history", 60, lambda: len(page.request.get(f"{url}/api/series").json()["calls"]["latest"]) > 25, 1)
    cluster.nodes[2].kill()
    view = follow_incident(page, url, hook, "node-3")
    acts = [one for one in cluster.admin.call("Audit.List", limit=1000).changes if one.action == "remove_node"]
    checks.that(len(acts) == 1 and any(one["action"] == acts[0].action for one in view["audit"]), f"audit: {acts}, {view['audit']}")
    ops.terminate()
    ops.start()
    with contextlib.suppress(lab.Failed):
        lab.until("a login", 15, lambda: log_in(cluster.admin_token), 1)
    restored = page.request.get(f"{url}/api/cluster").text()
    if checks.that("forget node-3" in restored, "after a restart it does not find the nodes that are left"):
        for node in cluster.nodes[:2]:
            node.kill()
        page.get_by_text("The cluster cannot be reached").first.wait_for()
        check_appearance(page, "unreachable")
        checks.that(lab.http(ops.port, "/api/cluster")[0] in (401, 503), "without a cluster anybody is let in")
    files = [path for path in folder.glob("ops*/**/*") if path.is_file()]
    stored = "".join(path.read_text(encoding="latin-1") for path in files)
    checks.that(files, "the store is missing")
    shown = ops.tail(10_000) + stored + str(hook.items) + str(view)
    checks.that(not any(token in shown for token in cluster.secrets.values()), "a token is shown")


def insight(predis, base, folder, checks, stack):
    """As redis-py and ctl read them."""
    cluster, flags = secured(predis, base, folder, stack)
    node, token = cluster.nodes[0], cluster.user("shop", "operator", "shop")
    admin, shop = cluster.redis(node.resp, "admin", cluster.admin_token), cluster.redis(node.resp, "shop", token, client_name=MARKUP)
    key = next(key for key in (b"{%d}" % number + HOSTILE for number in range(99)) if not words(shop.get, key))
    other = key.split(b"}")[0] + b"}private"
    admin.config_set("slowlog-log-slower-than", 0)
    admin.config_set("latency-monitor-threshold", 1)
    for protocol in (2, 3):
        client = cluster.redis(node.resp, "shop", token, protocol=protocol, encoding_errors="replace")
        with client.monitor() as monitor:
            admin.set(other, 1)
            with cluster.raw(node.resp, ("shop", token)) as raw:
                raw.pipeline([("AUTH", token), ("HELLO", 2, "AUTH", "shop", token), ("MULTI",), ("STRLEN", key), ("EXEC",)])
            with cluster.raw(cluster.nodes[1].proxy, ("shop", token)) as raw:
                raw.call("TTL", key)
            shop.set(key, "v" * 5000)
            seen = [""]
            while not seen[-1].startswith("SET"):
                seen.append(monitor.next_command()["command"])
        checks.that([line.split()[0] for line in seen if MARKUP in line] == ["STRLEN", "TTL", "SET"], f"MONITOR: {str(seen)[:900]}")
        log = client.slowlog_get(128)
        checks.that(any(key in one["command"] and MARKUP in str(one["client_name"]) for one in log), f"SLOWLOG: {log[:3]}")
        checks.that("private" not in f"{seen}{log}", "a tenant sees another's key")
        shown = f"{seen}{log}{admin.slowlog_get(128)}"
        checks.that(not any(one in shown for one in cluster.secrets.values()), "a token is shown")
        stats = client.memory_stats()
        checks.that(stats["keys.count"] == 1 and stats["dataset.bytes"] > 5000, f"MEMORY STATS: {stats}")
    checks.that(shop.slowlog_reset() and shop.slowlog_len() <= 1 and "private" in str(admin.slowlog_get(128)), "SLOWLOG RESET")
    with cluster.raw(node.resp, ("writer", cluster.user("writer", "read_write"))) as raw:
        for command in (("MONITOR",), ("SLOWLOG", "GET"), ("LATENCY", "LATEST")):
            checks.that(str(raw.call(*command)).startswith("NOPERM"), f"a writer may {command}")
    admin.sadd(other + b"s", *range(50_000))
    checks.that(admin.latency_latest()[0][0] == b"command" and admin.latency_history("command"), "LATENCY has no spike")
    checks.that(admin.latency_reset() == 1 and words(shop.latency_latest), "LATENCY RESET, or a tenant sees the node's")
    checks.that("histogram_usec" in str(admin.execute_command("LATENCY", "HISTOGRAM", "set")), "LATENCY HISTOGRAM")
    checks.that({"p50", "p95", "p99"} <= set(admin.info("latencystats")["latency_percentiles_usec_set"]), "INFO latencystats")
    # A key needs 10 samples to be hot. One command in 128 is sampled, so 6,000 calls yield about 47.
    for auth, name, count in ((("shop", token), key, 60), (("admin", cluster.admin_token), other, 300)):
        with cluster.raw(node.resp, auth) as raw:
            for _ in range(count):
                raw.pipeline([("GET", name)] * 100)
    hot, big = (json.loads(lab.ctl(predis, node.grpc, *flags, "--json", "hotkeys", *more))["keys"][0] for more in ([], ["--big"]))
    checks.that(hot["key"] == other.decode() and (big["tenant"], big["bytes"]) == ("shop", 5000), f"hot {hot}, big {big}")
    text = lab.ctl(predis, node.grpc, *flags, "hotkeys")
    checks.that(MARKUP in text and not re.search("[\r\x1b]", text), f"ctl hotkeys: {text!r}")
    checks.that(cluster.admin.as_user(token).refusal("Cluster.Insights"), "a tenant may ask for the cluster's keys")
    checks.that(lab.refused(predis, "ctl", "--addr", f"127.0.0.1:{node.grpc}", *flags, "tenants", "create", MARKUP)[0], "a tenant's name")
    checks.that("onerror" not in cluster.page(node), "a key or a client's name is a label")
    code, said = lab.refused(predis, "doctor", f"127.0.0.1:{node.resp}", "--user", "admin", *flags)
    checks.that(code == 0, f"doctor with TLS and a token: {said}")


def doctor(predis, base, folder, checks, stack):
    """Servers with a big key, no bound and a caller of KEYS."""
    (node,) = start(predis, base, folder, stack, 1)
    ports = {"predis": node.resp}
    for port, name in enumerate(("redis", "valkey"), base + 5):
        if server := program(f"{name}-server"):
            args = ["--bind", "127.0.0.1", "--port", port, "--save", "", "--dir", folder]
            begin(stack, lab.Process(server, args, folder / f"{name}.log")).await_log("Ready to accept")
            ports[name] = port
    for name, port in ports.items():
        client, addr = redis.Redis("127.0.0.1", port), f"127.0.0.1:{port}"
        code, said = lab.refused(predis, "doctor", addr)
        checks.that(code == 0 and "NaN" not in said, f"an empty {name}: {said}")
        client.config_set("maxmemory-policy", "allkeys-lfu")
        client.set(HOSTILE, "v" * (2 << 20))
        client.set("often", 1, ex=1000)
        client.hset("hash", "a", 1)
        client.keys()
        before, heat = client.info("commandstats"), client.object("freq", "often")
        code, said = lab.refused(predis, "doctor", addr)
        checks.that(code == 0 and all(one in said for one in (name, "maxmemory", "KEYS", MARKUP)) and "\x1b" not in said, said)
        called = {one.removeprefix("cmdstat_") for one, stats in client.info("commandstats").items() if stats != before.get(one)}
        writes = {one.decode() if isinstance(one, bytes) else one for one in client.acl_cat("write")} if name != "predis" else set()
        checks.that(not called & (writes | {"keys", "config|set"}) and client.dbsize() == 3, f"doctor calls {called}")
        checks.that(client.object("freq", "often") <= heat, f"doctor makes the keys of {name} hot")
    code, said = lab.refused(predis, "doctor", f"redis://me:hunter2@127.0.0.1:{node.resp}")
    checks.that(code == 2 and "hunter2" not in said, f"a password in the address: {said}")
    if cli := program("redis-cli"):
        with lab.Resp(node.resp) as raw:
            raw.pipeline([("GET", "often")] * 2000)
        for flag, wanted in (("--hotkeys", r"keyname: \W*often"), ("--bigkeys", "has 2097152 bytes"), ("--memkeys", "Biggest +hash")):
            done = subprocess.run([cli, "-p", str(node.resp), flag], capture_output=True, timeout=30, check=False)
            checks.that(done.returncode == 0 and re.search(wanted.encode(), done.stdout), f"redis-cli {flag}: {done}")
    out = folder / "evidence"
    args = ["evidence", "--out", out, "--addr", f"127.0.0.1:{node.grpc}"]
    checks.that([lab.refused(predis, *args)[0] for _ in range(2)] == [0, 2], "evidence fails, or writes over a folder")
    index = json.loads((out / "index.json").read_bytes())
    digests = {one.name: hashlib.sha256(one.read_bytes()).hexdigest() for one in out.iterdir() if one.name != "index.json"}
    checks.that(index["sha256"] == digests and len(digests) == 14 and index["nodes"] and len(index["missing"]) == 2, f"{index}")


def monitoring(predis, base, folder, checks, stack):
    """Metrics, the labels that are grouped by, and the values that are selected."""
    cluster, flags = secured(predis, base, folder, stack)
    node, auth = cluster.nodes[0], ("shop", cluster.user("shop", "read_write", "shop"))
    lab.ctl(predis, node.grpc, *flags, "tenants", "update", "shop", "--memory", "1mb")
    cluster.comes_in(node, "shop", "wrong")
    load(stack, lambda: cluster.raw(node.proxy, auth), "front-page")
    lab.until("the shadows have a ratio", 90, lambda: "\npredis_shadow_hit_ratio" in cluster.page(node), 1)
    page = "".join(map(cluster.page, cluster.nodes))
    reference = (MONITORING.parents[1] / "docs/reference/metrics.md").read_text(encoding="utf-8")
    panels = json.loads((MONITORING / "dashboard.json").read_bytes())["panels"]
    queries = [target["expr"].replace("$__rate_interval", "1m") for panel in panels for target in panel["targets"]]
    alerts = re.sub(r'job=~"\.\*"(, )?', "", (MONITORING / "alerts.yml").read_text(encoding="utf-8"))
    for query in queries + re.findall(r"expr: (.*?)\n +for:", alerts, re.DOTALL):
        groups = set(re.findall(r"\w+", " ".join(re.findall(r"by \((.*?)\)", query)))) - {"job", "namespace", "service", "instance"}
        for name, selector in re.findall(r"(predis_(?!gpu_|device_|model)\w+)({.*?})?", query):
            labels = [f"{group}=" for group in groups] + re.findall(r'\w+=(?:".*?")?', selector)
            source, lines = "no node has", re.findall(rf"^{name}\b.*", page, re.MULTILINE)
            if name.startswith(NOT_ON_THESE_NODES):
                labels = [f"`{label.split('=')[0]}`" for label in labels if not label.startswith("job=")]
                source, lines = "the reference lacks", re.findall(rf"^\| `{name}` .*", reference, re.MULTILINE)
            checks.that(any(all(label in line for label in labels) for line in lines), f"{source} {name} with {labels}")
    if promtool := program("promtool"):
        rules = [{"record": f"panel:{number}", "expr": query} for number, query in enumerate(queries)]
        (folder / "panels.yml").write_text(json.dumps({"groups": [{"name": "panels", "rules": rules}]}), encoding="utf-8")
        for args in (("test", "rules", MONITORING / "alerts.test.yml"), ("check", "rules", folder / "panels.yml")):
            code, said = lab.refused(promtool, *args, timeout_s=120)
            checks.that(code == 0, f"promtool: {said}")


if __name__ == "__main__":
    parts = [changes, story, insight, doctor, monitoring]
    lab.run_parts("console", {part.__name__: part for part in parts}, 31101, run)
