"""`console-port` serves the console from a standalone server, to those whom its client port would let in."""

import socket
import time

import pytest

from harness import wait_until
from harness.browser import check_appearance, submit, wait_until_loaded
from harness.ops import Api
from ops.test_access import ACTIONS, ADMIN_ACTIONS, PRIVATE_VIEWS, VALUE, VIEWS, act, issue_certificate

from .servers import log_in, threads, try_login

PASSWORD = "pä ss&word"


def start(lab, *flags, password=None, tls=None, **options):
    """Returns a server that has VALUE in a key, and its console's API."""
    api = Api(lab.port(), tls)
    node = lab.standalone("--console-port", api.port, *flags, *(["--requirepass", password] if password else []), **options)
    node.client = node.connect(password=password)
    node.client.set("secret", VALUE)
    node.wait_logged("the console is at")
    return node, api


def assert_is_locked(api):
    for path in [*VIEWS, *PRIVATE_VIEWS, "/metrics"]:
        assert api.get(path).status == 401, path
    for path in ACTIONS:
        assert act(api, path).status == 401, path


def polls(api):
    return [at for at, _ in api.json("/api/series").get("nodes_up", {"latest": []})["latest"]]


@pytest.mark.quick
def test_it_is_off_by_default(standalone):
    assert standalone.client.config_get("console-port") == {"console-port": "0"}
    assert not threads(standalone, "predis-console")
    assert not (standalone.data_dir / "console.db").exists()


@pytest.mark.quick
def test_without_a_password_it_is_open_on_loopback_until_one_is_set(lab):
    node, api = start(lab)
    assert f"the console is at http://127.0.0.1:{api.port}" in node.log()
    wait_until(lambda: api.json("/api/summary")["at"], "the console has polled")
    for path in VIEWS + PRIVATE_VIEWS:
        assert api.get(path).status == 200, path
    node.client.config_set("requirepass", PASSWORD)
    assert_is_locked(api)


@pytest.mark.parametrize("flags", [[], ["--require-auth"]])
def test_requirepass_logs_in_until_it_changes(lab, flags):
    node, api = start(lab, *flags, password=PASSWORD)
    assert_is_locked(api)
    assert try_login(api, "wrong").status == 401
    assert node.client.acl_log()[0]["reason"] == "auth"

    admin = log_in(api, PASSWORD)
    for path in VIEWS + PRIVATE_VIEWS:
        assert admin.get(path).status == 200, path
    assert VALUE in act(admin, "/api/keys/command").text
    assert act(admin, "/api/nodes/1/mode").status == 200
    assert PASSWORD not in node.log()

    node.client.config_set("requirepass", "another")
    assert admin.get("/api/session").status == 401
    node.client.config_set("requirepass", PASSWORD)
    assert admin.get("/api/session").status == 401


def test_acl_users_get_no_more_than_their_rules_allow(lab):
    acl = lab.directory / "users.acl"
    acl.write_text(
        "user default on >root ~* &* +@all\n"
        "user boss on >b ~* &* +@all\n"
        "user reader on >r %R~* +@read +info\n"
        "user tuner on >t %R~* +@read +info +config|set\n"
        "user app on >a ~app:* +@all -scan\n"
        "user josé on >j ~app:* +@read +info\n"
        "user blind on >n ~* +@all -info\n"
        "user former off >f ~* &* +@all\n"
    )
    node, api = start(lab, "--aclfile", acl, password="root")
    for user, password in [("app", "a"), ("blind", "n"), ("former", "f"), ("boss", "r")]:
        assert try_login(api, password, user).status == 401, user
    assert "+info" in try_login(api, "a", "app").text

    reader = log_in(api, "r", "reader")
    assert reader.json("/api/session")["can"] == {"administer": False, "operate": False, "view_values": True}
    assert VALUE in act(reader, "/api/keys/command").text
    assert "NOPERM" in reader.post("/api/keys/command", line="SET secret changed").text
    assert node.client.get("secret") == VALUE
    for path in [*ADMIN_ACTIONS, "/api/savings/prices", "/api/incidents/1/acknowledge"]:
        assert act(reader, path).status == 403, path
    assert log_in(api, "t", "tuner").json("/api/session")["can"] == {"administer": False, "operate": True, "view_values": True}

    node.client.set("app:1", 1)
    limited = log_in(api, "j", "josé")
    assert [entry["key"]["text"] for entry in limited.json("/api/keys")["keys"]] == ["app:1"]
    assert VALUE not in act(limited, "/api/keys/command").text

    boss = log_in(api, "b", "boss")
    assert boss.json("/api/session")["user"] == "boss"
    assert boss.get("/api/audit").status == 200
    node.client.execute_command("ACL", "SETUSER", "boss", "-shutdown")
    wait_until(lambda: boss.get("/api/audit").status == 403, "the narrower rules apply")
    node.client.execute_command("ACL", "SETUSER", "boss", "off")
    wait_until(lambda: boss.get("/api/session").status == 401, "the login has ended")


def test_tokens_work_as_in_a_separate_console(lab):
    node, api = start(lab, password=PASSWORD)
    token = node.create_user("otto", "--role", "operator")["password"]
    assert api.with_token(token).json("/api/session")["role"] == "operator"
    assert log_in(api, token).json("/api/session")["user"] == "otto"
    for made_up in (PASSWORD.encode().hex(), f"{token}.trainer", ".viewer.default"):
        assert api.with_token(made_up).get("/api/session").status == 401


def test_failed_logins_are_limited_and_do_not_end_other_sessions(lab):
    _, api = start(lab, password=PASSWORD)
    admin = log_in(api, PASSWORD)
    wait_until(lambda: try_login(api, "wrong").status == 429, "logins are limited", interval=0)
    assert admin.get("/api/session").status == 200
    wait_until(lambda: try_login(api, PASSWORD).status == 303, "logins are possible again")


def test_beyond_loopback_protected_mode_applies(lab):
    node, local = start(lab, "--console-hosts", "cache.example")
    api = local.with_headers({"Host": "cache.example"})
    assert_is_locked(api)
    assert "set requirepass" in api.get("/api/session").text
    assert "console-hosts" in local.with_headers({"Host": "other.example"}).get("/").text

    node.client.config_set("protected-mode", "no")
    assert api.json("/api/session")["read_only"]
    assert act(api, "/api/keys/command").status == 403
    assert try_login(api, "anything").status == 401

    node.client.config_set("requirepass", PASSWORD)
    assert not log_in(api, PASSWORD).json("/api/session")["read_only"]


def test_beyond_loopback_it_has_the_certificate_of_the_tls_port(lab):
    context = issue_certificate(lab.directory)
    tls = ["--tls-port", lab.port(), "--tls-auth-clients", "no"]
    files = ["--tls-cert-file", lab.directory / "console.crt", "--tls-key-file", lab.directory / "console.key"]
    _, api = start(lab, "--console-bind", "0.0.0.0", *tls, *files, password=PASSWORD, tls=context)
    assert "Secure" in try_login(api, PASSWORD).headers["Set-Cookie"]


@pytest.mark.quick
def test_a_port_in_use_or_a_bad_setting_stops_the_start(lab):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        node = lab.node("standalone", "--console-port", port)
        assert f"console-port: cannot listen on 127.0.0.1:{port}: Address already in use" in node.failed_start()
    assert "without a port" in node.failed_start("--console-bind", "127.0.0.1:8889")
    assert "console-hosts: expected a host name" in node.failed_start("--console-hosts", "https://cache.example")


def test_the_history_survives_a_restart(lab):
    node, api = start(lab)
    first_poll = wait_until(lambda: polls(api), "the console has polled")[0]
    node.stop()
    restarted_at = time.time()
    node.start()
    times = wait_until(lambda: max(polls(api), default=0) > restarted_at and polls(api), "it has polled again")
    assert times[0] == pytest.approx(first_poll, abs=1)
    assert not api.json("/api/cluster")["incidents"]


def test_a_history_that_cannot_be_read_stops_neither_server_nor_console(lab):
    node, api = start(lab)
    node.stop()
    (node.data_dir / "console.db/format").write_text("999\n")
    node.start().wait_logged("keeps its history in memory only")
    wait_until(lambda: polls(api), "the console has polled")
    assert node.client.get("secret") == VALUE


def test_the_login_form_takes_the_password(lab, browser):
    _, api = start(lab, password=PASSWORD)
    browser.goto(f"http://127.0.0.1:{api.port}/savings")
    submit(browser.locator("input:focus"), "wrong")
    browser.get_by_role("alert").get_by_text("the password is wrong").wait_for()
    check_appearance(browser, "password-login")
    submit(browser.locator("input:focus"), PASSWORD)
    browser.get_by_role("heading", name="Savings", level=1).wait_for()
    wait_until_loaded(browser)
    browser.get_by_role("button", name="Log out").click()
    browser.get_by_label("Password").wait_for()
