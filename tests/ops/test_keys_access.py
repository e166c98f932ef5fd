"""The Keys page uses the viewer's own credentials, and never the console's."""

from urllib.parse import quote

import pytest

from harness import wait_until
from harness.browser import submit
from harness.ops import Api, Ops
from lab import Resp
from secured import Authority

from .clusters import SLOW_SCRIPT
from .keys import execute, value_text, visit_keys

USERS = [("olga", "operator", "default"), ("reader", "read_only", "jobs"), ("writer", "read_write", "jobs")]
PASSWORD = "päss word&=+"


def tls_flags(files):
    return ["--tls-ca", files.authority, "--tls-certificate", files.certificate, "--tls-key", files.key]


class SecuredConsole:
    """Three nodes with mutual TLS, users and the tenant `jobs`, and a console that has an admin's token."""

    def __init__(self, lab):
        ca = Authority(lab.binary, lab.directory / "certs")
        certificate = ca.issue("client", "tester")
        member_flags = [[*tls_flags(ca.issue("member", name)), "--tls-clients", "required"] for name in ("n1", "n2", "n3")]
        first = lab.node("server", *member_flags[0], "--require-auth")
        for node in [first, *(lab.node("server", *flags, join=first) for flags in member_flags[1:])]:
            metrics = Api(node.spawn().metrics_port, certificate.context())
            wait_until(lambda metrics=metrics: metrics.get("/readyz").status == 200, f"{node.name} is ready")

        token_path = first.data_dir / "admin.token"
        as_admin = [*tls_flags(certificate), "--token-file", token_path]
        first.ctl("tenants", "create", "jobs", "--placement", "colocated", *as_admin)
        self.tokens = {"admin": token_path.read_text().strip()}
        for user, role, tenant in USERS:
            path = lab.directory / f"{user}.token"
            first.ctl("users", "create", user, "--role", role, "--tenant", tenant, "--token-out", path, *as_admin)
            self.tokens[user] = path.read_text().strip()
        first.ctl("cluster", "wait", *as_admin)
        for user, value in (("olga", "of default"), ("writer", "of jobs")):
            with Resp(first.port, 60, tls=certificate.context()) as client:
                commands = [("AUTH", user, self.tokens[user]), ("SET", "shared", value), ("SET", f"only:{user}", 1)]
                assert client.pipeline(commands) == ["OK"] * 3

        self.ops = Ops(lab, first, *as_admin)
        self.anonymous = self.ops.api
        self.operator = self.anonymous.with_token(self.tokens["olga"])
        self.ops.api = self.anonymous.with_token(self.tokens["admin"])
        self.ops.start()

    def in_jobs(self, token):
        """Returns the API as the operator uses it after entering a token for `jobs`."""
        return self.operator.with_headers({"x-predis-tenant": "jobs", "x-predis-password": token})

    def audit(self):
        return self.ops.api.get("/api/audit").text


@pytest.fixture
def secured(lab):
    secured = SecuredConsole(lab)
    yield secured
    logs = secured.ops.log() + secured.audit()
    assert not any(token in logs for token in secured.tokens.values())


@pytest.fixture
def read_only(lab, standalone):
    """A console that expects a proxy in front of it, and so treats every visitor as remote."""
    return Ops(lab, standalone, "--allow-host", "console.example").start()


def test_a_viewer_must_log_in_and_then_has_their_own_role(secured):
    for path in ("keys", "keys/keyspace", "keys/tenants", "keys/value?key=shared", "keys/hot", "keys/commands", "slowlog"):
        assert secured.anonymous.get(f"/api/{path}").status == 401
        assert secured.operator.get(f"/api/{path}").status == 200
    assert secured.anonymous.post("/api/keys/command", line="PING").status == 401
    assert execute(secured.operator, "ACL WHOAMI", confirmed=True) == '"olga"'
    assert execute(secured.operator, "ACL LIST", confirmed=True).startswith("(error) NOPERM")
    assert execute(secured.operator, "GET shared") == '"of default"'


def test_another_tenant_needs_one_of_its_tokens(secured):
    assert secured.operator.with_headers({"x-predis-tenant": "jobs"}).get("/api/keys").status == 428
    for token in (secured.tokens["olga"], "predis_wrong"):
        assert secured.in_jobs(token).post("/api/keys/command", line="GET shared").status == 428

    reader = secured.in_jobs(secured.tokens["reader"])
    assert execute(reader, "GET shared") == '"of jobs"'
    for line in ("SET denied 1", "FLUSHALL"):
        assert execute(reader, line, confirmed=True).startswith("(error) NOPERM")
    assert reader.get("/api/slowlog").status == 403

    writer = secured.in_jobs(secured.tokens["writer"])
    assert execute(writer, "RENAME only:writer renamed") == "OK"
    assert execute(writer, "DBSIZE") == "(integer) 2"
    audit = secured.audit()
    assert "RENAME only:writer and 1 more key (tenant jobs" in audit and "olga" in audit
    assert "SET denied" not in audit


def test_the_page_asks_for_a_tenants_token_and_does_not_store_it(secured, browser):
    browser.goto(f"{secured.ops.url}/keys?key=shared")
    submit(browser.get_by_label("token"), secured.tokens["olga"])
    assert value_text(browser) == "of default"
    browser.get_by_label("Tenant", exact=True).select_option("jobs")
    submit(browser.get_by_label("Token", exact=True), secured.tokens["reader"])
    browser.get_by_role("link", name="shared").click()
    assert value_text(browser) == "of jobs"
    assert browser.locator(".key-list tbody a").all_inner_texts() == ["only:writer", "shared"]
    stored = browser.url + browser.evaluate("JSON.stringify([sessionStorage, localStorage, document.cookie])")
    assert secured.tokens["reader"] not in stored


def test_a_read_only_console_shows_neither_keys_nor_arguments(standalone, read_only, browser):
    standalone.client.set("key", "value")
    standalone.client.eval(SLOW_SCRIPT, 0, "top secret")
    for path in ("/api/keys", "/api/keys/keyspace", "/api/keys/value?key=key"):
        assert read_only.api.get(path).status == 403
    assert read_only.api.post("/api/keys/command", line="GET key").status == 403
    slow_log = read_only.api.get("/api/slowlog", command="eval")
    assert slow_log.json()["entries"] and "top secret" not in slow_log.text
    visit_keys(browser, read_only, tab="command")
    assert "read-only" in browser.inner_text("main")
    assert browser.locator(".terminal").count() == 0


@pytest.mark.parametrize("denied", ["", "-info -memory"])
def test_a_user_who_may_read_only_some_keys_gets_those(lab, standalone, denied):
    ops = Ops(lab, standalone).start()
    standalone.client.mset({"shop:1": 1, "other": 2})
    standalone.client.execute_command(f"ACL SETUSER default resetkeys ~shop:* {denied}")
    assert [entry["key"]["text"] for entry in ops.api.json("/api/keys")["keys"]] == ["shop:1"]
    assert ops.api.json("/api/keys/keyspace")["is_complete"] == (not denied)


def test_requirepass_applies_to_the_console(lab, standalone, read_only, browser):
    ops = Ops(lab, standalone).start()
    standalone.client.set("key", "value")
    standalone.client.config_set("requirepass", PASSWORD)
    header = {"x-predis-password": quote(PASSWORD, safe="")}
    assert ops.api.get("/api/slowlog").status == 428
    assert ops.api.with_headers({"x-predis-password": "wrong"}).get("/api/slowlog").status == 428
    assert ops.api.with_headers(header).get("/api/slowlog").status == 200
    assert read_only.api.with_headers(header).get("/api/slowlog").status == 428

    visit_keys(browser, ops, key="key")
    submit(browser.get_by_label("Password"), "wrong")
    browser.get_by_text("The password is wrong.").wait_for()
    submit(browser.get_by_label("Password"), PASSWORD)
    browser.get_by_text("Keys of tenant default").wait_for()
    assert value_text(browser) == "value"
