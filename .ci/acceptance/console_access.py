"""The console's guards, with a real node, real TLS, a reverse proxy and a browser. console.py runs it."""

import contextlib
import dataclasses
import http.client
import http.server
import json
import pathlib
import ssl
import subprocess
import threading
import time
from collections.abc import Mapping
from email.message import Message
from typing import Any

import lab
from console_lab import browse, look, wait_until_loaded

# Browsers resolve every name below `localhost` to loopback, but the console treats it like any other name.
NAME = "console.localhost"
VALUE = "a-private-value"

# A valid request to every route that changes something.
ACTIONS: dict[str, object] = {
    "/api/nodes/1/mode": {"mode": "active"},
    "/api/incidents/1/acknowledge": {},
    "/api/rollouts/1/pause": {},
    "/api/learning/models/0123456789ab/promote": {},
    "/api/keys/command": {"line": "GET secret"},
    "/api/savings/prices": {},
    "/roi": {},
}
ADMIN_ACTIONS = ["/api/nodes/1/mode", "/api/rollouts/1/pause", "/api/learning/models/0123456789ab/promote"]
VIEWS = [
    *("/api/session", "/api/summary", "/api/cluster", "/api/series", "/api/roi", "/api/events", "/api/forecasts"),
    *("/api/nodes", "/api/partitions", "/api/tenants", "/api/commands", "/api/slowlog", "/api/keys/hot"),
    *("/api/learning", "/api/incidents", "/api/rollouts", "/api/savings", "/api/savings.csv"),
]
PRIVATE_VIEWS = ["/api/keys", "/api/keys/value?key=secret", "/api/audit", "/api/audit.csv"]


@dataclasses.dataclass
class Reply:
    """A reply of the console."""

    status: int
    headers: Message
    text: str


@dataclasses.dataclass
class Client:
    """Sends requests to a port on loopback, with the same headers each time."""

    port: int
    tls: ssl.SSLContext | None = None
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)

    def sending(self, headers: Mapping[str, str]) -> "Client":
        """Returns a client that also sends these headers."""
        return dataclasses.replace(self, headers={**self.headers, **headers})

    def with_token(self, token: str) -> "Client":
        """Returns a client that presents a token, as a script does."""
        return self.sending({"Authorization": f"Bearer {token}"})

    def request(self, method: str, path: str, body: str | None = None) -> Reply:
        """Sends one request over a new connection."""
        connection = (
            http.client.HTTPSConnection("127.0.0.1", self.port, timeout=20, context=self.tls)
            if self.tls
            else http.client.HTTPConnection("127.0.0.1", self.port, timeout=20)
        )
        with contextlib.closing(connection):
            connection.request(method, path, body, dict(self.headers))
            reply = connection.getresponse()
            return Reply(reply.status, reply.headers, reply.read().decode())

    def get(self, path: str) -> Reply:
        """Sends a GET."""
        return self.request("GET", path)

    def act(self, path: str) -> Reply:
        """Posts one of ACTIONS."""
        return self.sending({"Content-Type": "application/json"}).request("POST", path, json.dumps(ACTIONS[path]))

    def session(self) -> Any:
        """Returns the description of the session."""
        return json.loads(self.get("/api/session").text)


@dataclasses.dataclass
class Certificate:
    """The files of a self-signed certificate for NAME and 127.0.0.1."""

    file: pathlib.Path
    key: pathlib.Path

    def issue(self) -> ssl.SSLContext:
        """Writes a new certificate and key, and returns a client context that trusts only this one."""
        subject = ["-subj", f"/CN={NAME}", "-addext", f"subjectAltName=DNS:{NAME},IP:127.0.0.1"]
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", str(self.key)]
        subprocess.run(["openssl", "req", "-x509", *key, *subject, "-out", str(self.file)], check=True, capture_output=True)
        return ssl.create_default_context(cafile=self.file)


def serve(stack: contextlib.ExitStack, server: http.server.ThreadingHTTPServer) -> None:
    """Runs a server until the stack is closed."""
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.server_close)
    stack.callback(server.shutdown)


def start_proxy(stack: contextlib.ExitStack, port: int, target_port: int, certificate: Certificate) -> None:
    """Terminates TLS like a proxy with no configuration: it rewrites Host, and adds no header of its own."""

    class Proxy(http.server.BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
            reply = Client(target_port, headers=headers).request(self.command, self.path, body or None)
            self.send_response_only(reply.status)
            for name, value in reply.headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(reply.text.encode())

        do_GET = do_POST = forward

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.file, certificate.key)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", port), Proxy)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    serve(stack, server)


def start_other_site(stack: contextlib.ExitStack, port: int, html: str) -> None:
    """Serves one page from another origin."""

    class Site(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(html.encode())

    serve(stack, http.server.ThreadingHTTPServer(("127.0.0.1", port), Site))


def check_host_and_origin(checks: lab.Checks, local: Client) -> None:
    """Checks a console with the default flags, on a cluster without users."""
    checks.that(all(local.session()["can"].values()), "a local viewer of an open cluster may not do everything")
    checks.that(VALUE in local.act("/api/keys/command").text, "a local viewer cannot read a value")
    checks.that(VALUE in local.get("/api/slowlog").text, "a local viewer sees no arguments in the slow log")
    named = local.sending({"Host": NAME}).get("/")
    checks.that(named.status == 403 and f"--allow-host {NAME}" in named.text, f"an unknown host name gets {named}")
    checks.that("frame-ancestors 'none'" in named.headers["Content-Security-Policy"], "an error has no security headers")
    checks.that(local.sending({"X-Forwarded-For": "192.0.2.1"}).session()["read_only"], "a proxied request counts as local")
    for headers in ({"Origin": "http://other.invalid"}, {"Sec-Fetch-Site": "cross-site"}):
        for path in ACTIONS:
            reply = local.sending(headers).act(path)
            checks.that(reply.status == 403 and "cross-origin" in reply.text, f"{path} with {headers} gets {reply.status}")
    checks.that(local.request("POST", "/login", "x" * 140_000).status == 413, "a large body is accepted")


def check_read_only(checks: lab.Checks, remote: Client) -> None:
    """Checks a console beyond loopback, on a cluster without users."""
    session = remote.session()
    checks.that(session["read_only"] and not any(session["can"].values()), f"the session is {session}")
    for path in VIEWS:
        reply = remote.get(path)
        checks.that(reply.status == 200 and VALUE not in reply.text, f"read-only, {path} gets {reply.status} or has a value")
    for path in PRIVATE_VIEWS:
        checks.that(remote.get(path).status == 403, f"a read-only viewer may see {path}")
    for path in ACTIONS:
        reply = remote.act(path)
        checks.that(reply.status == 403 and "read-only" in reply.text, f"read-only, {path} gets {reply.status}")


def check_login(checks: lab.Checks, remote: Client, tokens: Mapping[str, str]) -> None:
    """Checks a console with TLS beyond loopback, on a cluster that has users but does not require authentication."""
    lab.until("a login is required", 5, lambda: remote.get("/api/session").status == 401, 0.2)
    for path in (*VIEWS, *PRIVATE_VIEWS):
        checks.that(remote.get(path).status == 401, f"{path} needs no login")
    for path in ACTIONS:
        checks.that(remote.act(path).status == 401, f"{path} needs no login")
    page = remote.get("/nodes")
    checks.that(page.status == 401 and "app.js" in page.text, "a page without a login is not the shell with status 401")
    for token in (tokens["writer"], tokens["guest"], "unknown", "two%20words", ""):
        reply = remote.request("POST", "/login", f"token={token}")
        checks.that(reply.status == 401 and not reply.headers["Set-Cookie"], f"a login that should fail gets {reply.status}")

    operator = remote.with_token(tokens["otto"])
    checks.that(operator.session()["role"] == "operator", f"the operator's session is {operator.session()}")
    checks.that(VALUE in operator.act("/api/keys/command").text, "an operator cannot read a value")
    for path in ADMIN_ACTIONS:
        checks.that(operator.act(path).status == 403, f"an operator may post to {path}")

    cookie = remote.request("POST", "/login", f"token={tokens['alice']}").headers["Set-Cookie"]
    has_attributes = {"HttpOnly", "SameSite=Strict", "Secure"} <= set(cookie.split("; "))
    checks.that(has_attributes and tokens["alice"] not in cookie, "the cookie is not protected, or has the token")
    admin = remote.sending({"Cookie": cookie.split(";")[0]})
    checks.that(admin.act("/api/nodes/1/mode").status == 200, "an admin cannot act")
    admin.request("POST", "/logout")
    checks.that(admin.get("/api/session").status == 401, "the cookie works after the logout")


def check_browser(checks: lab.Checks, stack: contextlib.ExitStack, urls: list[str], token: str, other_port: int) -> None:
    """Logs in at each URL, and has another origin of the same site link and post to it."""
    if not (page := browse(stack, checks, ignore_https_errors=True)):
        return
    forms = (
        f'<a href="{url}/nodes">link</a><form method=post action="{url}/logout"><button>post</button></form>' for url in urls
    )
    start_other_site(stack, other_port, "".join(forms))
    for index, url in enumerate(urls):
        page.goto(f"{url}/tenants")
        page.locator("input:focus").fill("wrong")
        page.keyboard.press("Enter")
        page.get_by_role("alert").get_by_text("Cannot log in").wait_for()
        look(checks, page, "login")
        page.locator("input:focus").fill(token)
        page.keyboard.press("Enter")
        page.get_by_role("heading", name="Tenants", level=1).wait_for()
        checks.that(all(cookie["secure"] for cookie in page.context.cookies()), f"the cookie of {url} is not Secure")

        page.goto(f"http://{NAME}:{other_port}")
        page.get_by_role("button").nth(index).click()
        page.get_by_text("cross-origin requests are rejected").wait_for()
        page.goto(f"http://{NAME}:{other_port}")
        page.get_by_role("link").nth(index).click()
        page.get_by_role("heading", name="Nodes", level=1).wait_for()
        wait_until_loaded(page)
        page.get_by_role("button", name="Log out").click()
        page.locator("[name=token]").wait_for()


def access(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """Runs three consoles for one node: a local one, one with TLS, and one behind a proxy."""
    (node,) = lab.servers(predis, base, folder, 1)
    stack.enter_context(lab.running([node]))
    node.start()
    lab.await_cluster(predis, [node])
    with lab.Resp(node.resp) as client:
        client.pipeline([("CONFIG", "SET", "slowlog-log-slower-than", 0)])
        client.call("SET", "secret", VALUE)
        client.call("CONFIG", "SET", "slowlog-log-slower-than", 1_000_000)

    def start_console(port: int, *flags: object) -> lab.Process:
        cluster = ["--addr", f"127.0.0.1:{node.grpc}", "--every", "1s", "--state", folder / f"ops-{port}.json"]
        process = lab.Process(predis, ["ops", *cluster, "--listen", f"127.0.0.1:{port}", *flags], folder / f"ops-{port}.log")
        stack.enter_context(lab.running([process]))
        process.start()
        process.await_log("the console is at")
        return process

    def create_user(name: str, *flags: str) -> str:
        lab.ctl(predis, node.grpc, "users", "create", name, *flags, "--token-out", str(folder / f"{name}.token"))
        return (folder / f"{name}.token").read_text(encoding="ascii").strip()

    certificate = Certificate(folder / "console.crt", folder / "console.key")
    trust = certificate.issue()
    local = Client(base + 9)
    secure = Client(base + 8, trust, {"Host": f"{NAME}:{base + 8}"})
    proxied = Client(base + 6, trust, {"Host": f"{NAME}:{base + 6}"})
    tls_flags = ["--console-certificate", certificate.file, "--console-key", certificate.key]
    consoles = [
        start_console(local.port),
        start_console(secure.port, "--allow-host", NAME, *tls_flags),
        start_console(base + 7, "--allow-host", NAME),
    ]
    start_proxy(stack, proxied.port, base + 7, certificate)
    for viewer in (local, secure, proxied):
        lab.until("the first poll", 20, lambda viewer=viewer: json.loads(viewer.get("/api/summary").text)["at"], 0.2)

    check_host_and_origin(checks, local)
    check_read_only(checks, secure)
    check_read_only(checks, proxied)
    checks.that("https://" in Client(secure.port).get("/").text, "plain HTTP to the TLS port gets no explanation")

    lab.ctl(predis, node.grpc, "tenants", "create", "other")
    tokens = {
        "alice": create_user("alice", "--role", "admin"),
        "otto": create_user("otto", "--role", "operator"),
        "writer": create_user("writer", "--role", "read_write"),
        "guest": create_user("guest", "--role", "admin", "--tenant", "other"),
    }
    check_login(checks, secure, tokens)
    checks.that(local.get("/api/session").status == 200, "an open cluster needs a login on loopback")
    check_browser(checks, stack, [f"https://{NAME}:{viewer.port}" for viewer in (secure, proxied)], tokens["alice"], base + 5)

    secure.tls = certificate.issue()
    lab.until("the renewed certificate is served", 10, lambda: secure.get("/").status, 0.2)
    certificate.file.write_text("not a certificate", encoding="ascii")
    consoles[1].await_log("keeps its previous certificate")

    admin = secure.with_token(tokens["alice"])
    operator = secure.with_token(tokens["otto"])
    checks.that(operator.get("/api/nodes").status == 200, "a damaged certificate file stops the console")
    lab.ctl(predis, node.grpc, "users", "update", "otto", "--disable")
    lab.until("a disabled user loses access", 5, lambda: operator.get("/api/nodes").status == 401, 0.1)

    admin.session()
    node.kill()
    time.sleep(3)
    checks.that("node-1" in admin.get("/api/nodes").text, "an admitted viewer sees nothing during an outage")
    checks.that(admin.act("/api/nodes/1/mode").status == 503, "an action during an outage does not get 503")
    for stranger in (secure, operator, secure.with_token(tokens["writer"])):
        checks.that(stranger.get("/api/nodes").status in (401, 503), "a stranger is admitted during an outage")
    logs = "".join(console.tail(10_000) for console in consoles)
    checks.that(not any(token in logs for token in tokens.values()), "a token is in the log")
