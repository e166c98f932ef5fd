"""The command line of the Keys page."""

import subprocess

import pytest

from harness.browser import check_appearance, submit
from harness.ops import Ops
from harness.tools import require_program

from .clusters import small_cluster
from .keys import MARKUP, execute, visit_keys, write_keys


def type_command(prompt, line):
    outputs = prompt.page.locator(".output")
    count = outputs.count()
    submit(prompt, line)
    return outputs.nth(count).locator("pre").inner_text()


def redis_cli(port, line):
    command = [require_program("redis-cli"), "--no-raw", "-p", str(port)]
    return subprocess.check_output(command, input=line, text=True).rstrip("\n")


@pytest.fixture(scope="module")
def cluster(module_lab):
    cluster = small_cluster(module_lab)
    write_keys(cluster[0])
    return cluster


@pytest.fixture(scope="module")
def ops(module_lab, cluster):
    return Ops(module_lab, cluster[0]).start()


@pytest.fixture
def prompt(ops, browser):
    visit_keys(browser, ops, tab="command")
    return browser.get_by_label("Command", exact=True)


@pytest.mark.parametrize(
    "line",
    [
        "GET binary",
        r'GET "\x00\xff\r\n+OK\x1b[2J"',
        "MGET user:1 missing user:2 json",
        "EXISTS user:1 user:2 user:1 missing",
        "LRANGE many:list 0 120",
        "ZRANGE zset 0 -1 WITHSCORES",
        "XRANGE stream - +",
        "SMEMBERS missing",
        "DBSIZE",
        "KEYS user:2999*",
        "INCR list",
        "GET",
        "EVAL \"return {1, {'a', {}}, redis.status_reply('fine')}\" 0",
    ],
)
def test_a_reply_is_printed_as_by_redis_cli(cluster, ops, line):
    assert execute(ops.api, line) == redis_cli(cluster[0].port, line)


def test_a_command_that_needs_slot_locks_is_rejected_as_on_a_cluster_port(cluster, ops):
    line = "RENAME user:1 user:2"
    reply = execute(ops.api, line)
    assert reply.startswith("(error) CROSSSLOT")
    assert reply == redis_cli(cluster[0].cluster_port, line)


def test_an_mset_without_its_last_value_writes_nothing(ops):
    assert execute(ops.api, "MSET paired 1 unpaired") == "(error) ERR wrong number of arguments for 'mset' command"
    assert execute(ops.api, "EXISTS paired unpaired") == "(integer) 0"


def test_keys_says_that_it_has_stopped_early(ops):
    assert ops.api.post("/api/keys/command", line="KEYS *").json()["note"].startswith("Stopped")


def test_a_url_fills_in_a_command_but_does_not_execute_it(ops, browser, prompt):
    visit_keys(browser, ops, tab="command", line="SET from-url 1")
    browser.keyboard.press("Enter")
    assert prompt.input_value() == "SET from-url 1"
    assert type_command(prompt, "EXISTS from-url") == "(integer) 0"


def test_tab_completes_a_command(browser, prompt):
    prompt.fill("hgeta")
    prompt.press("Tab")
    assert prompt.input_value() == "HGETALL "
    assert "HGETALL key" in browser.inner_text(".terminal-hint")


def test_the_history_has_no_passwords_and_the_audit_log_no_values(ops, browser, prompt):
    assert type_command(prompt, f'MSET typed "top secret" other "{MARKUP}"') == "OK"
    assert type_command(prompt, "GET other") == f'"{MARKUP}"'
    assert "not available in the console" in type_command(prompt, "AUTH hunter2")
    assert "hunter2" not in browser.content() + browser.evaluate("JSON.stringify(sessionStorage)")
    prompt.press("ArrowUp")
    assert prompt.input_value() == "GET other"
    check_appearance(browser, "keys-command")
    audit = ops.api.get("/api/audit").text
    assert "MSET typed and 1 more key" in audit
    assert not any(text in audit for text in ("top secret", "hunter2", "GET other"))


def test_only_commands_that_need_a_lasting_connection_are_rejected(prompt):
    for line in ("SUBSCRIBE news", "MONITOR", "MULTI", "BLPOP jobs 0"):
        assert "redis-cli" in type_command(prompt, line)
    assert type_command(prompt, "BLPOP jobs 0.1") == "(nil)"
    assert type_command(prompt, "RANDOMKEY").startswith('"')


def test_flushdb_empties_the_selected_database_after_a_confirmation(cluster, ops, browser, prompt):
    assert "out of range" in type_command(prompt, "SELECT 99")
    type_command(prompt, "SELECT 3")
    assert type_command(prompt, "SCAN 0 COUNT 5") == '1) "0"\n2) 1) "elsewhere"'
    for button, remaining in (("Cancel", 1), ("Execute", 0)):
        submit(prompt, "FLUSHDB")
        browser.get_by_role("button", name=button).click()
        assert type_command(prompt, "DBSIZE") == f"(integer) {remaining}"
    assert cluster[0].client.exists("json")
    assert "FLUSHDB (tenant default, db 3)" in ops.api.get("/api/audit").text
