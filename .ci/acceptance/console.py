"""What an operator sees: the console in a browser, the commands that look into a node, doctor, evidence, Prometheus's files.

usage: console.py PREDIS [PART ...] [--base-port 31101]

pages       `predis up` under load: every view, wide and narrow, light and dark, by keyboard, fresh, hostile keys, a kill, a restart
changes     a model and a rollout on the page
story       a secured cluster: login; a node is killed, and console, webhook and audit agree; all are killed
insight     SLOWLOG, LATENCY, MONITOR, MEMORY STATS, hot and big keys; no tenant sees another's, and nobody a token
doctor      against Predis, Redis and Valkey, which it must not change; evidence
monitoring  the tests of the alerts; what alerts and dashboard name is on a node's page (the GPU's: see device.py)

CHROMIUM, PROMTOOL, REDIS_CLI, REDIS_SERVER and VALKEY_SERVER name programs that are not on the PATH; without one, what needs
it is skipped with a message. PICTURES names a folder for pictures of the pages. Needs playwright, and what exporters.py does.
"""

import contextlib
import hashlib
import json
import math
import os
import pathlib
import random
import re
import shutil
import subprocess
import threading

import lab
import redis
from exporters import FarSide, Ops, begin, run, start, webhook
from playwright.sync_api import Page, sync_playwright
from secured import Secured, words

MONITORING = pathlib.Path(__file__).resolve().parents[2] / "ops/monitoring"
MARKUP = "</table><img/src=x/onerror=alert(1)>{{7*7}}"
HOSTILE = MARKUP.encode() + b"\"'\r\n+OK\x1b[2J\xff" + b"w" * 60
PRICES = {"origin_million": 0.4, "origin_ms": 12, "network_ms": 0.3, "node_hour": 0.02, "gigabyte_month": 3, "setup": 2000}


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
    browser = stack.enter_context(sync_playwright()).chromium.launch(executable_path=chromium, args=["--disable-gpu", "--disable-quic"])
    stack.callback(browser.close)
    page = browser.new_page()
    for event in ("pageerror", "dialog"):
        page.on(event, lambda what: checks.that(False, f"in the page: {what}"))
    return page


def look(checks, page, name):
    """Nothing sticks out, on a phone or a wide screen."""
    for width in (360, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        out = page.evaluate("[...document.querySelectorAll('html, .card')].filter(one => one.scrollWidth > one.clientWidth).length")
        checks.that(out == 0, f"{name} is wider than {width}")
        grounds = set()
        for scheme in ("dark", "light"):
            page.emulate_media(color_scheme=scheme)
            grounds.add(page.evaluate("getComputedStyle(document.body).backgroundColor"))
            if folder := os.environ.get("PICTURES"):
                page.screenshot(path=f"{folder}/{name}-{width}-{scheme}.png", full_page=True, caret="initial")
        checks.that(len(grounds) == 2, f"{name} has no dark")


def load(stack, connect, hot):
    """About a thousand reads a second, a tenth of them of one key; what misses is written."""
    done, chance = threading.Event(), random.Random(1)

    def work():
        while not done.wait(0.1):
            with contextlib.suppress(OSError, lab.Failed), connect() as client:
                while not done.wait(0.04):
                    keys = [hot] * 5 + [f"product:{int(50_000 ** chance.random())}" for _ in range(45)]
                    found = client.pipeline([("GET", key) for key in keys])
                    client.pipeline([("SET", key, "v" * 2000) for key, value in zip(keys, found, strict=True) if value is None])

    threading.Thread(target=work, daemon=True).start()
    stack.callback(done.set)


def roi(checks, page, url):
    """By the keyboard alone, from the first page."""
    page.goto(url)
    for key in ("Tab", "Tab", "Tab", "Enter"):
        page.keyboard.press(key)
    page.wait_for_url("**/roi")
    checks.that(re.search(r"Savings per day\s+missing", page.inner_text("main")), "savings without a price")
    lab.until("Tab reaches the form", 10, lambda: page.keyboard.press("Tab") or page.locator("input:focus").count())
    for value in PRICES.values():
        page.keyboard.type(str(value))
        page.keyboard.press("Tab")
    page.wait_for_event("requestfinished")
    with page.expect_navigation():
        page.keyboard.press("Enter")
    said = page.request.get(f"{url}/api/roi").json()
    checks.that({one["name"]: one["value"] for one in said["assumptions"]} == PRICES, f"what was typed: {said['assumptions']}")
    own = {one["name"]: one["predis"] for one in said["figures"]}
    day = own["Reads that the origin is spared, a second"] * 0.0864 * PRICES["origin_million"]
    checks.that(math.isclose(own["Savings a year"], 365 * day) and abs(own["Cost a month"] - 3 * 730 * 0.02) < 1, f"figures: {own}")
    checks.that(own["GPU use, %"] is None and said["figures"][0]["lru"], f"a GPU, or no counterfactual: {said['figures']}")
    for text in ("-1", "NaN", "1,5", MARKUP):
        answer = page.request.post(f"{url}/roi", form={"setup": text})
        checks.that(answer.status == 400 and "html" not in answer.headers["content-type"], f"the price {text}: {answer.status}")
    checks.that(page.request.post(f"{url}/roi", headers={"origin": "http://other.invalid"}).status == 403, "another site may post")
    look(checks, page, "roi")
    printed = page.pdf(path=os.environ.get("PICTURES") and f"{os.environ['PICTURES']}/roi.pdf")
    checks.that(len(re.findall(rb"/Type /Page\b", printed)) == 1, "in print it is not one page")


def rules(folder: pathlib.Path, hook: FarSide) -> str:
    """Settings that alert the webhook and forget a dead node."""
    (folder / "hook").write_text(f"{hook.url}/", encoding="ascii")
    return f"""export = [{{ to = "webhook", url_file = "{folder}/hook" }}]
        rule = [{{ when = "node-down", action = "forget", after_s = 15, escalate_after_s = 2, dry_run = false }}]"""


def agree(checks: lab.Checks, page: Page, url: str, hook: FarSide, node: str) -> dict:
    """The open page and the webhook tell the same of a killed node; the console's view."""
    page.get_by_text("escalated").first.wait_for()
    checks.that("node-down" in page.inner_text("h1") and page.locator("svg rect").count(), "no heading or chart has the incident")
    look(checks, page, f"incident-{node}")
    page.get_by_text(f"remediation: forget {node}").wait_for()
    told = lambda: [one for one in hook.items["/"] if (one["cause"], one["subject"]) == ("node-down", node)]  # noqa: E731
    lab.until("the webhook hears of the end", 60, lambda: told()[-1]["state"] == "resolved", 0.3)
    view = page.request.get(f"{url}/api/cluster").json()
    own = [one for one in reversed(view["incidents"]) if (one["cause"], one["subject"]) == ("node-down", node)]
    lines = [line for one in own for _, line in one["story"]]
    checks.that([one["text"].split(": ", 1)[1] for one in told()] == lines, f"the console says {lines}, the webhook {told()}")
    print(f"  incidents: {[one['cause'] for one in view['incidents']]}; {lines}")
    return view


def pages(predis, base, folder, checks, stack):
    """The console inside `predis up`."""
    if not (page := browse(stack, checks)):
        return
    hook, config = FarSide(webhook), folder / "ops.toml"
    config.write_text(rules(folder, hook), encoding="utf-8")

    def up(log):
        args = ["up", "--base-port", base, "--data-dir", folder / "data", "--memory", "8mb", "--ops-config", config]
        process = begin(stack, lab.Process(predis, args, folder / log))
        process.await_log("the console", 90)
        return process, re.search(r"(http://\S+) +the console", process.tail(1000))[1]

    process, url = up("first.log")
    for path in ("/roi", "/?weeks", "/"):
        checks.that(page.goto(url + path).ok, f"{path} without data: {page.inner_text('body')[:300]}")
    look(checks, page, "empty")
    page.evaluate("window.isSame = true")
    load(stack, lambda: lab.Resp(base + 100), HOSTILE)
    page.get_by_text(MARKUP).wait_for()
    checks.that(page.evaluate("window.isSame") and not page.locator("img").count(), "it was reloaded, or a key became markup")
    series = lambda: page.request.get(f"{url}/api/series").json()  # noqa: E731
    lab.until("other policies are shown", 90, lambda: len(series()["shadow_hit_ratio/lru"]["latest"]) > 10, 1)
    for name, path in (("weeks", "/?weeks"), ("cluster", "/")):
        checks.that(page.goto(url + path).ok and page.locator("svg path").count() > 12, f"{name}: {page.inner_text('body')[:300]}")
        look(checks, page, name)
    view = page.request.get(f"{url}/api/cluster").json()
    checks.that(page.locator(".map i").count() == view["partition_count"], "the map lacks partitions")
    checks.that(len(view["nodes"]) == 3 and all(one["keys"] for one in view["nodes"]) and view["audit"], f"nodes: {view['nodes']}")
    sums = {name: sum(value for _, value in one["latest"]) for name, one in series().items()}
    counted = sums["calls"] / (sums["hits"] + 2 * sums["misses"])
    checks.that(abs(counted - 1) < 0.1, f"a call through the proxy is counted {counted:.2f} times")
    roi(checks, page, url)
    page.goto(url)
    # The nodes of `up` share its process, so a fourth joins to be killed.
    fourth = begin(stack, lab.Server(predis, 4, base, folder, ["--join", f"127.0.0.1:{base + 200}"], ["--memory", "8mb"]))
    lab.until("four nodes serve", 60, lambda: sum(one["primaries"] > 50 for one in lab.status(predis, base + 200)["nodes"]) == 4, 1)
    page.get_by_text("node-4").first.wait_for()
    fourth.kill()
    audit = agree(checks, page, url, hook, "node-4")["audit"]
    checks.that([one["action"] for one in audit].count("remove_node") == 1, f"audit: {audit}")
    before = series()["calls"]["latest"]
    checks.that(process.terminate()[0] == 0, "up does not stop well")
    page.locator("#stale").wait_for()
    page.goto("about:blank")
    process, url = up("second.log")
    after = series()["calls"]["latest"]
    checks.that(len(after) >= len(before) and abs(after[0][0] - before[0][0]) < 0.01, "history is lost by a restart")
    page.goto(f"{url}/roi")
    checks.that(float(page.input_value("[name=setup]")) == PRICES["setup"], "assumptions are lost by a restart")


def changes(predis, base, folder, checks, stack):
    """A model and a rollout come onto a page that is open."""
    if not (page := browse(stack, checks)):
        return
    (node,) = start(predis, base, folder, stack, 1)
    green = begin(stack, lab.Server(predis, 2, base, folder, ["--join", f"127.0.0.1:{node.grpc}"], ["--group", "green"]))
    page.goto(f"http://127.0.0.1:{begin(stack, Ops(predis, base + 9, folder, node, '')).port}")
    chance, trace, model = random.Random(1), folder / "trace.csv", folder / "model.json"
    trace.write_text("time,key,size\n" + "".join(f"{at},{int(9000 ** chance.random())},200\n" for at in range(30_000)))
    lab.refused(predis, "train", trace, "--out", model, "--key", folder / "key", timeout_s=120)
    added = json.loads(lab.ctl(predis, node.grpc, "--json", "models", "add", str(model)))
    page.locator("section", has_text="Models and experiments").get_by_text(added["model"][:8]).wait_for()
    lab.until("green is ready", 30, green.ready, 0.2)
    lab.ctl(predis, node.grpc, "rollouts", "start", "--from", "blue", "--to", "green", "--step", "50%", "--no-wait")
    page.get_by_text(re.compile("Rollouts: .* 8 of 16")).wait_for()
    look(checks, page, "changes")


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
    ops = begin(stack, Ops(predis, base + 9, folder, cluster.nodes[2], rules(folder, hook), flags))

    def log_in(token):
        page.goto(url)
        page.locator("input:focus").fill(token)
        with page.expect_navigation():
            page.keyboard.press("Enter")
        return page.locator("#fresh").count()

    for path in ("/", "/roi", "/api/cluster", "/api/roi", "/api/series"):
        checks.that(lab.http(ops.port, path)[0] == 401, f"{path} needs no token")
    for who, token in (("a tenant's admin", shop), ("a writer", cluster.user("writer", "read_write")), ("nobody", MARKUP)):
        checks.that(not log_in(token) and page.get_by_role("alert").count() and token not in page.content(), f"the login of {who}")
    look(checks, page, "login")
    checks.that(log_in(cluster.admin_token), "the admin is kept out")
    page.get_by_text("front-page").wait_for()
    checks.that(cluster.admin_token not in str(page.context.cookies()) and not page.evaluate("document.cookie"), "the cookie")
    page.get_by_text("Log out").click()
    checks.that(log_in(operator) and "front-page" not in page.content(), "an operator is kept out, or sees a tenant's keys")
    lab.ctl(predis, cluster.nodes[0].grpc, *flags, "users", "update", "watcher", "--disable")
    page.locator("[name=token]").wait_for()
    log_in(cluster.admin_token)
    lab.until("there is some history", 60, lambda: len(page.request.get(f"{url}/api/series").json()["calls"]["latest"]) > 25, 1)
    cluster.nodes[2].kill()
    view = agree(checks, page, url, hook, "node-3")
    acts = [one for one in cluster.admin.call("Audit.List", limit=1000).changes if one.action == "remove_node"]
    checks.that(len(acts) == 1 and any(one["action"] == acts[0].action for one in view["audit"]), f"audit: {acts}, {view['audit']}")
    ops.terminate()
    ops.start()
    with contextlib.suppress(lab.Failed):
        lab.until("a login", 15, lambda: log_in(cluster.admin_token), 1)
    if checks.that("forget node-3" in page.content(), "after a restart it does not find the nodes that are left"):
        for node in cluster.nodes[:2]:
            node.kill()
        page.locator("h1", has_text="unreachable").wait_for()
        look(checks, page, "unreachable")
        checks.that(lab.http(ops.port, "/api/cluster")[0] in (401, 503), "without a cluster anybody is let in")
    shown = ops.tail(10_000) + (folder / "ops.json").read_text(encoding="utf-8") + str(hook.items) + str(view)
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
    for auth, name, count in ((("shop", token), key, 20), (("admin", cluster.admin_token), other, 100)):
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
    panels = json.loads((MONITORING / "dashboard.json").read_bytes())["panels"]
    queries = [target["expr"].replace("$__rate_interval", "1m") for panel in panels for target in panel["targets"]]
    for query in queries + re.findall("expr: (.*)", (MONITORING / "alerts.yml").read_text(encoding="utf-8")):
        groups = set(re.findall(r"\w+", " ".join(re.findall(r"by \((.*?)\)", query)))) - {"job", "namespace", "instance"}
        for name, selector in re.findall(r"(predis_(?!gpu_|device_)\w+)({.*?})?", query):
            labels = [f"{group}=" for group in groups] + re.findall(r'\w+=(?:".*?")?', selector)
            lines = re.findall(rf"^{name}\b.*", page, re.MULTILINE)
            checks.that(any(all(label in line for label in labels) for line in lines), f"no node has {name} with {labels}")
    if promtool := program("promtool"):
        rules = [{"record": f"panel:{number}", "expr": query} for number, query in enumerate(queries)]
        (folder / "panels.yml").write_text(json.dumps({"groups": [{"name": "panels", "rules": rules}]}), encoding="utf-8")
        for args in (("test", "rules", MONITORING / "alerts.test.yml"), ("check", "rules", folder / "panels.yml")):
            code, said = lab.refused(promtool, *args, timeout_s=120)
            checks.that(code == 0, f"promtool: {said}")


if __name__ == "__main__":
    lab.run_parts("console", {part.__name__: part for part in (pages, changes, story, insight, doctor, monitoring)}, 31101, run)
