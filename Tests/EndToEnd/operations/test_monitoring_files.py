"""What deploy/ gives to a monitoring team works: every alert fires in a test of its own and leads to its section of the
runbook, and every panel of the dashboard has data.

Method: promtool runs the tests of the rules. A real Prometheus scrapes three members that have a plugin and certificates, and
responds to every query of the dashboard as Grafana would ask it.
"""

import json
import re
import shutil
import subprocess
import time

import grpc
import pytest
import yaml

from certificates import Authority
from cluster import Cluster
from harness import ROOT, eventually, free_port
from monitoring import RECORDING, RULES, WINDOW, Prometheus, program
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(150),
              pytest.mark.skipif(program() is None, reason="no Prometheus: scripts/install-deps.sh --test brings one")]
TESTS = ROOT / "deploy/prometheus/alerts.test.yml"
DASHBOARD = ROOT / "deploy/grafana/moonraft.json"


def promtool(*arguments):
    beside = program().rsplit("/", 1)[0] + "/promtool"
    done = subprocess.run([shutil.which(beside) or "promtool", *map(str, arguments)], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_every_alert_fires_in_a_test_of_its_own():
    promtool("check", "rules", RULES, RECORDING)
    promtool("test", "rules", TESTS)
    alerts = {rule["alert"] for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]}
    fired = {case["alertname"] for test in yaml.safe_load(TESTS.read_text())["tests"]
             for case in test["alert_rule_test"] if case["exp_alerts"]}
    assert alerts == fired


def queries():
    """(panel, expression) of every query of the dashboard, and those that fill its variables."""
    dashboard = json.loads(DASHBOARD.read_text())
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            yield "%s: %s" % (panel["title"], target["legendFormat"]), target["expr"]
    for variable in dashboard["templating"]["list"]:
        found = re.fullmatch(r"label_values\((.*), (\w+)\)", variable.get("definition", ""))
        if found:
            yield "variable " + variable["name"], "count by (%s) (%s)" % (found[2], found[1])


def test_single_statistics_are_current():
    """With the last value of each series in the time range, "Leader" would name former leaders too."""
    for panel in json.loads(DASHBOARD.read_text())["panels"]:
        if panel["type"] == "stat":
            assert all(target.get("instant") and not target["range"] for target in panel["targets"]), panel["title"]


def as_grafana_asks(expression):
    expression = expression.replace("$job", "etcd").replace("$instance", ".*").replace("$__rate_interval", "%ds" % WINDOW)
    assert "$" not in expression
    return re.sub(r"\[5m\]", "[%ds]" % WINDOW, expression)


@pytest.fixture
def busy(tmp_path):
    """Three members with a plugin and a certificate."""
    plugins = Plugins(tmp_path)
    plugins.write("look", ["admit_validate"], "return { admit_validate = function(req) end }")
    authority = Authority(tmp_path / "authority")
    certificate, key = authority.server()
    with Cluster(tmp_path / "members", flags=["--config", str(plugins.bind('[[plugin]]\nname = "look"\n')),
                                              "--cert-file", certificate, "--key-file", key]) as cluster:
        for member in cluster.list():
            member.flags = ["--listen-client-urls", "%s,https://127.0.0.1:%d" % (member.url, free_port())]
        yield cluster.start()


@pytest.mark.long
def test_every_panel_of_the_dashboard_has_data(busy, tmp_path):
    datasources = set(re.findall(r'"uid": "([^"]*)"', DASHBOARD.read_text())) - {"moonraft"}
    assert datasources == {"${datasource}"}
    members = busy.list()
    with Prometheus(tmp_path / "prometheus", [m.address for m in members], [RULES, RECORDING]) as prometheus:
        end = time.monotonic() + WINDOW + 5
        while time.monotonic() < end:
            for member in members:
                member.client.put(b"load", b"x" * 100)
                member.client.get(b"load")
            with pytest.raises(grpc.RpcError):
                members[0].client.put(b"load", ignore_value=True, value=b"x")
            time.sleep(0.1)
        rows = list(queries())
        assert len(rows) > 40

        def empty():
            members[0].client.put(b"load", b"x")
            return [name for name, expression in rows if not prometheus.query(as_grafana_asks(expression))]
        # Members measure the way to each other only twice a minute.
        eventually(lambda: not [name for name in empty() if "Round trips" not in name], 15, 0.5)
        eventually(lambda: not empty(), 45, 1)
