"""Who may see and change what in the console: on loopback, over TLS, and behind a reverse proxy."""

import ssl
import subprocess
import time

import pytest

from harness import wait_until
from harness.browser import check_appearance, submit, wait_until_loaded
from harness.ops import Api, Ops
from harness.tools import require_program

from .mocks import Mock, Response

# Browsers resolve every name below `localhost` to loopback, but the console treats it like any other name.
HOST = "console.localhost"
VALUE = "a-private-value"

# A valid request to every route that changes something.
ADMIN_ACTIONS = {
    "/api/nodes/1/mode": {"mode": "active"},
    "/api/rollouts/1/pause": {},
    "/api/learning/models/0123456789ab/promote": {},
}
ACTIONS = ADMIN_ACTIONS | {
    "/api/incidents/1/acknowledge": {},
    "/api/keys/command": {"line": "GET secret"},
    "/api/savings/prices": {},
    "/roi": {},
}
VIEWS = [
    *("/api/session", "/api/summary", "/api/cluster", "/api/series", "/api/roi", "/api/events", "/api/forecasts"),
    *("/api/nodes", "/api/partitions", "/api/tenants", "/api/commands", "/api/slowlog", "/api/keys/hot"),
    *("/api/learning", "/api/incidents", "/api/rollouts", "/api/savings", "/api/savings.csv", "/metrics"),
]
PRIVATE_VIEWS = ["/api/keys", "/api/keys/value?key=secret", "/api/audit", "/api/audit.csv"]

with_tls_and_behind_a_proxy = pytest.mark.parametrize("remote", ["tls", "proxy"], indirect=True)


def act(api, path):
    return api.post(path, **ACTIONS[path])


def issue_certificate(directory):
    """Writes a new self-signed console.crt and console.key. Returns a client context that trusts only them."""
    subject = ["-subj", f"/CN={HOST}", "-addext", f"subjectAltName=DNS:{HOST},IP:127.0.0.1"]
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "console.key"]
    subprocess.run([require_program("openssl"), "req", "-x509", *key, *subject, "-out", "console.crt"], cwd=directory, check=True)
    return ssl.create_default_context(cafile=directory / "console.crt")


def start_proxy(lab, target_port, certificate, key):
    """Terminates TLS like a proxy with no configuration: it rewrites Host, and adds no header of its own."""

    def forward(request):
        headers = {name: value for name, value in request.headers.items() if name.lower() != "host"}
        reply = Api(target_port, headers=headers).request(request.method, request.path, request.body or None)
        # The body has been decoded, and is sent on with its length.
        del reply.headers["Transfer-Encoding"]
        return reply

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return Mock(lab, forward, context)


@pytest.fixture
def node(node):
    """Has VALUE in a key and in the slow log."""
    node.client.config_set("slowlog-log-slower-than", 0)
    node.client.set("secret", VALUE)
    node.client.config_set("slowlog-log-slower-than", 1_000_000)
    return node


@pytest.fixture
def local(lab, node):
    return Ops(lab, node).start()


@pytest.fixture
def remote(request, lab, node):
    """A console that counts as reachable beyond loopback."""
    trust = issue_certificate(lab.directory)
    certificate = lab.directory / "console.crt"
    key = lab.directory / "console.key"
    ops = Ops(lab, node, "--allow-host", HOST)
    if getattr(request, "param", "tls") == "tls":
        ops.flags += ["--console-certificate", certificate, "--console-key", key]
        port = ops.port
    else:
        port = start_proxy(lab, ops.port, certificate, key).server_port
    ops.api = Api(port, trust, {"Host": f"{HOST}:{port}"})
    ops.url = f"https://{HOST}:{port}"
    return ops.start()


@pytest.fixture
def tokens(node, remote):
    """Creates users. The cluster itself still requires no authentication."""
    node.ctl("tenants", "create", "other")
    tokens = {
        "alice": node.create_user("alice", "--role", "admin")["password"],
        "otto": node.create_user("otto", "--role", "operator")["password"],
        "writer": node.create_user("writer", "--role", "read_write")["password"],
        "guest": node.create_user("guest", "--role", "admin", "--tenant", "other")["password"],
    }
    wait_until(lambda: remote.api.get("/api/session").status == 401, "a login is required")
    yield tokens
    assert not any(token in remote.log() for token in tokens.values())


def test_a_local_viewer_of_an_open_cluster_may_do_everything(local):
    assert all(local.api.json("/api/session")["can"].values())
    assert VALUE in act(local.api, "/api/keys/command").text
    assert VALUE in local.api.get("/api/slowlog").text


def test_an_unknown_host_name_is_rejected(local):
    reply = local.api.with_headers({"Host": HOST}).get("/")
    assert reply.status == 403 and f"--allow-host {HOST}" in reply.text
    assert "frame-ancestors 'none'" in reply.headers["Content-Security-Policy"]


def test_a_forwarded_request_does_not_count_as_local(local):
    assert local.api.with_headers({"X-Forwarded-For": "192.0.2.1"}).json("/api/session")["read_only"]


@pytest.mark.parametrize(("header", "value"), [("Origin", "http://other.invalid"), ("Sec-Fetch-Site", "cross-site")])
def test_another_site_cannot_act(local, header, value):
    for path in ACTIONS:
        reply = act(local.api.with_headers({header: value}), path)
        assert reply.status == 403 and "cross-origin" in reply.text, path


def test_a_large_body_is_rejected(local):
    assert local.api.request("POST", "/login", "x" * 140_000).status == 413


@with_tls_and_behind_a_proxy
def test_a_remote_console_is_read_only_without_users(remote):
    session = remote.api.json("/api/session")
    assert session["read_only"] and not any(session["can"].values())
    for path in VIEWS:
        reply = remote.api.get(path)
        assert reply.status == 200 and VALUE not in reply.text, path
    for path in PRIVATE_VIEWS:
        assert remote.api.get(path).status == 403, path
    for path in ACTIONS:
        reply = act(remote.api, path)
        assert reply.status == 403 and "read-only" in reply.text, path


def test_plain_http_to_the_tls_port_gets_an_explanation(remote):
    assert "https://" in Api(remote.port).get("/").text


def test_with_users_only_a_remote_console_needs_a_login(remote, tokens, local):
    for path in VIEWS + PRIVATE_VIEWS:
        assert remote.api.get(path).status == 401, path
    for path in ACTIONS:
        assert act(remote.api, path).status == 401, path
    page = remote.api.get("/nodes")
    assert page.status == 401 and "app.js" in page.text
    assert local.api.get("/api/session").status == 200


def test_a_login_needs_an_operator_or_admin_of_the_cluster(remote, tokens):
    for token in (tokens["writer"], tokens["guest"], "unknown", "two%20words", ""):
        reply = remote.api.request("POST", "/login", f"token={token}")
        assert reply.status == 401 and not reply.headers["Set-Cookie"]


def test_an_operator_reads_values_but_does_not_administer(remote, tokens):
    operator = remote.api.with_token(tokens["otto"])
    assert operator.json("/api/session")["role"] == "operator"
    assert VALUE in act(operator, "/api/keys/command").text
    for path in ADMIN_ACTIONS:
        assert act(operator, path).status == 403, path


def test_the_cookie_is_protected_and_ends_with_the_logout(remote, tokens):
    cookie = remote.api.request("POST", "/login", f"token={tokens['alice']}").headers["Set-Cookie"]
    assert {"HttpOnly", "SameSite=Strict", "Secure"} <= set(cookie.split("; "))
    assert tokens["alice"] not in cookie
    admin = remote.api.with_headers({"Cookie": cookie.split(";")[0]})
    assert act(admin, "/api/nodes/1/mode").status == 200
    admin.request("POST", "/logout")
    assert admin.get("/api/session").status == 401


@with_tls_and_behind_a_proxy
def test_after_a_login_another_origin_may_link_but_not_post(lab, remote, tokens, browser):
    browser.goto(f"{remote.url}/tenants")
    submit(browser.locator("input:focus"), "wrong")
    browser.get_by_role("alert").get_by_text("Cannot log in").wait_for()
    check_appearance(browser, "login")
    submit(browser.locator("input:focus"), tokens["alice"])
    browser.get_by_role("heading", name="Tenants", level=1).wait_for()
    assert all(cookie["secure"] for cookie in browser.context.cookies())

    html = f'<a href="{remote.url}/nodes">link</a><form method=post action="{remote.url}/logout"><button>post</button></form>'
    other = Mock(lab, lambda _: Response(200, html, {"content-type": "text/html"}))
    browser.goto(f"http://{HOST}:{other.server_port}")
    browser.get_by_role("button").click()
    browser.get_by_text("cross-origin requests are rejected").wait_for()
    browser.goto(f"http://{HOST}:{other.server_port}")
    browser.get_by_role("link").click()
    browser.get_by_role("heading", name="Nodes", level=1).wait_for()
    wait_until_loaded(browser)
    browser.get_by_role("button", name="Log out").click()
    browser.locator("[name=token]").wait_for()


def test_a_renewed_certificate_is_served_and_a_damaged_one_is_ignored(lab, remote):
    remote.api.tls = issue_certificate(lab.directory)
    wait_until(lambda: remote.api.get("/"), "the renewed certificate is served")
    (lab.directory / "console.crt").write_text("not a certificate")
    remote.wait_logged("keeps its previous certificate")
    assert remote.api.get("/api/nodes").status == 200


def test_during_an_outage_only_viewers_who_had_access_keep_it(node, remote, tokens):
    admin, disabled, writer = (remote.api.with_token(tokens[name]) for name in ("alice", "otto", "writer"))
    assert disabled.get("/api/nodes").status == 200
    node.ctl("users", "update", "otto", "--disable")
    wait_until(lambda: disabled.get("/api/nodes").status == 401, "the disabled user has lost access")

    admin.json("/api/session")
    node.kill()
    # The console trusts a token for a moment without asking the cluster again.
    time.sleep(3)
    assert node.name in admin.get("/api/nodes").text
    assert act(admin, "/api/nodes/1/mode").status == 503
    for stranger in (remote.api, disabled, writer):
        assert stranger.get("/api/nodes").status in (401, 503)
