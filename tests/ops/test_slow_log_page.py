"""The Slow log page merges the entries of all nodes."""

from harness.browser import check_appearance, visit
from harness.ops import Ops
from lab import Resp

from .clusters import MARKUP, SLOW_SCRIPT, small_cluster
from .keys import execute


def test_the_page_has_the_durations_that_the_nodes_report(lab, browser):
    cluster = small_cluster(lab)
    ops = Ops(lab, cluster[0]).start()
    execute(ops.api, "CONFIG SET slowlog-log-slower-than 30000", node="*", confirmed=True)
    execute(ops.api, "SLOWLOG RESET", node="*")
    durations_us = {}
    for node in cluster:
        with Resp(node.cluster_port, 60) as client:
            client.call("EVAL", SLOW_SCRIPT, 0, MARKUP)
            (durations_us[node.name],) = (took for _, _, took, words, *_ in client.call("SLOWLOG", "GET") if words[0] == b"EVAL")
    entries = ops.api.json("/api/slowlog", command="eval")["entries"]
    assert {entry["node"]: entry["duration_us"] for entry in entries} == durations_us

    visit(browser, f"{ops.url}/slowlog?command=eval")
    rows = browser.get_by_role("table", name="Slow commands").locator("tbody tr")
    assert rows.count() == 3 and MARKUP in rows.first.inner_text()
    assert "The threshold is 30 ms" in browser.inner_text("main")
    check_appearance(browser, "slowlog-entries")
    visit(browser, f"{ops.url}/slowlog?command=eval&node=n3")
    assert {int(cell.get_attribute("value")) for cell in rows.locator("data").all()} == {durations_us["n3"]}

    cluster[2].kill()
    assert [node["name"] for node in ops.api.json("/api/slowlog")["nodes"] if node["error"]] == ["n3"]
