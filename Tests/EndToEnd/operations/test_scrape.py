"""The page `/metrics` is small and always valid, and Prometheus gets native histograms from it."""

import json
import random
import runpy
import subprocess
import urllib.request
from pathlib import Path

import pytest

from clusters import hand_over, leader_and_followers
from harness import ROOT, Server, eventually, moonctl_binary
from monitoring import PATIENCE, RECORDING, Prometheus, exposition, program, scrape
from plugin_files import Plugins

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(300)]
needs_prometheus = pytest.mark.skipif(program() is None, reason="no Prometheus: scripts/install-deps.sh --test brings one")

#: The series of a new member of etcd 3.5.30.
SERIES_OF_ETCD = 1369


@pytest.fixture
def member(tmp_path, binary):
    server = Server(tmp_path).start()
    yield server
    server.stop()


def apply(member, directory, name, lua):
    (directory / f"{name}.lua").write_text(lua)
    return subprocess.run([moonctl_binary(), "--endpoints", member.address, "plugin", "apply", directory / f"{name}.lua"],
                          capture_output=True, text=True, timeout=60, check=False)


def declaring(name, kind, buckets=""):
    return f'declare {{ metrics = {{ {name} = {{ type = "{kind}", {buckets} }} }} }} rule.validate("/", function() end)'


def test_a_member_has_at_most_half_the_series_of_etcd(member):
    assert len(scrape(member)[1]) < SERIES_OF_ETCD / 3
    client = member.client()
    lease = client.grant(60).ID
    revision = client.put(b"key", b"value", lease=lease).header.revision
    with client.watch() as stream:
        stream.open(b"key")
    client.keep_alive(lease)
    client.range(b"key")
    client.txn()
    client.delete(b"key")
    client.revoke(lease)
    client.call("KV.Compact", revision=revision, physical=True)
    client.call("Maintenance.Status")
    client.call("Cluster.MemberList")
    # The same calls give etcd at least 180 more series.
    assert len(scrape(member)[1]) < (SERIES_OF_ETCD + 180) / 2


def test_the_list_of_the_members_own_metrics_is_complete(member):
    script = runpy.run_path(str(ROOT / "scripts/metric_names.py"))
    listed = script["TABLE"].read_text()
    assert listed == script["table"](), "run `make docs`"
    assert [name for name in scrape(member)[0] if name.startswith("moonraft_") and f'"{name}"' not in listed] == []


@pytest.mark.parametrize("second, owner", [
    (declaring("version", "gauge"), "moonraft_version is a metric of the member"),
    (declaring("backup_failing", "gauge"), "moonraft_backup_failing is a metric of the member"),
    (declaring("size", "gauge"), 'the plugin "first" has moonraft_size for the histogram size'),
    (declaring("size_count", "gauge"), 'the plugin "first" has moonraft_size_count'),
    (declaring("size", "histogram", "buckets = { 1, 3 }"), 'the plugin "first" has moonraft_size with other buckets'),
    (declaring("size", "histogram", "buckets = { 1, 2 }"), None),
], ids=["own", "own but unused", "type", "suffix", "buckets", "alike"])
def test_a_conflict_is_rejected_with_its_owner(member, tmp_path, second, owner):
    assert apply(member, tmp_path, "first", declaring("size", "histogram", "buckets = { 1, 2 }")).returncode == 0
    result = apply(member, tmp_path, "second", second)
    assert owner in result.stderr if owner else result.returncode == 0, result.stderr
    assert ('moonraft_size_count{plugin="second"}' in scrape(member)[1]) == (owner is None)


def test_a_shadow_adds_no_second_set_of_buckets(member, tmp_path):
    assert apply(member, tmp_path, "sizes", declaring("size", "histogram", "buckets = { 1 }")).returncode == 0
    (tmp_path / "sizes.lua").write_text(declaring("size", "histogram", "buckets = { 5 }"))
    for command in (["push", tmp_path / "sizes.lua", "--shadow"], ["activate"]):
        subprocess.run([moonctl_binary(), "--endpoints", member.address, "plugin", *command], timeout=60, check=True)
    series = scrape(member)[1]
    assert any('plugin="sizes-shadow"' in name for name in series)
    assert [name for name in series if name.startswith("moonraft_size_count")] == ['moonraft_size_count{plugin="sizes"}']


def test_a_gauge_appears_when_it_is_set(member, tmp_path):
    lua = 'declare { metrics = { size = { type = "gauge" } } } rule.validate("/", function() metric.size:set(0) end)'
    assert apply(member, tmp_path, "sizes", lua).returncode == 0
    assert 'moonraft_size{plugin="sizes"}' not in scrape(member)[1]
    member.client().put(b"/key")
    assert scrape(member)[1]['moonraft_size{plugin="sizes"}'] == 0


def test_a_conflict_behind_another_is_known_from_the_start(tmp_path, binary):
    """Otherwise it would seem new, and be refused, when the first plugin is removed."""
    plugins = Plugins(tmp_path)
    Server(tmp_path).start().stop()
    metrics = {"a": 'size]\ntype = "gauge"', "b": 'size]\ntype = "histogram"', "c": 'size_sum]\ntype = "gauge"'}
    for name, metric in metrics.items():
        plugins.write(name, ["init"], "return { init = function() end }", f'capabilities = ["metrics"]\n[metrics.{metric}\n')
    bindings = "".join(f'[[plugin]]\nname = "{name}"\norder = {order}\n' for order, name in enumerate(metrics))
    member = Server(tmp_path, config=plugins.bind(bindings)).start()
    member.stop()
    assert "has moonraft_size_sum for the histogram size" in member.log_text()


def random_plugin(choose):
    """The metrics of a manifest, and an `init` that updates them."""
    manifest, updates = 'capabilities = ["metrics"]\n', []
    for name in choose.sample(["a", "a_count", "a_sum", "a_bucket", "b", "b_total", "version", "serving", "c_seconds"], 3):
        kind = "counter" if name.endswith("_total") else choose.choice(["gauge", "histogram"])
        labels = choose.sample(["x", "y", "quantile", "instance"], choose.randrange(3))
        help_text = json.dumps(choose.choice(["", "two\nlines", 'a \\ and a "', " # "]))
        manifest += f'[metrics.{name}]\ntype = "{kind}"\nlabels = {json.dumps(labels)}\nhelp = {help_text}\nmax_series = 3\n'
        if kind == "histogram":
            manifest += f"buckets = {sorted(choose.sample([-1, 0, 1e-9, 0.5, 1, 1e300], 2))}\n"
        for _ in range(5):
            texts = ['""', '"other"', r'"\n"', r'"\\"', r'"\""', r'"\xff"', r'"\xfe"', r'"\0"', '("é"):rep(70)', '"x" .. ("é"):rep(70)']
            values = [choose.choice(["0", "1", "1e308", "1e-320"] + ([] if kind == "counter" else ["-2.5"]))]
            method = {"counter": "inc", "gauge": "set", "histogram": "observe"}[kind]
            updates.append(f"metric.{name}:{method}({', '.join(values + [choose.choice(texts) for _ in labels])})")
    return manifest, "return { init = function() %s end, admit_validate = function() end }" % " ".join(updates)


@needs_prometheus
@pytest.mark.parametrize("seed", range(4))
def test_the_page_is_valid_whatever_plugins_are_in_force(tmp_path, binary, seed):
    """A member that has data starts with conflicting plugins, as it does after an upgrade that takes their names."""
    choose, plugins = random.Random(seed), Plugins(tmp_path)
    Server(tmp_path).start().stop()
    for number in range(6):
        manifest, lua = random_plugin(choose)
        plugins.write(f"p{number}", ["init", "admit_validate"], lua, manifest)
    member = Server(tmp_path, config=plugins.bind("".join(f'[[plugin]]\nname = "p{n}"\norder = {n}\n' for n in range(6)))).start()
    try:
        page = urllib.request.urlopen(member.url + "/metrics", timeout=5).read()
        assert b'{plugin="p' in page and "a binding has a mistake" in member.log_text()
        exposition(page.decode())
        result = subprocess.run([Path(program()).with_name("promtool"), "check", "metrics"], input=page, capture_output=True, check=False)
        # 3 stands for advice about names.
        assert result.returncode in (0, 3), result.stderr.decode()
        with Prometheus(tmp_path / "prometheus", [member.address], flags=["--enable-feature=native-histograms"]) as prometheus:
            assert prometheus.value("up") == 1, prometheus.get("targets")
    finally:
        member.stop()


@needs_prometheus
def test_prometheus_gets_native_histograms(member, tmp_path):
    assert apply(member, tmp_path, "sizes", """declare { metrics = { size = { type = "histogram", buckets = { 1 } } } }
        rule.validate("/", function(c) if c.new then metric.size:observe(tonumber(c.new.value) or 0) end end)""").returncode == 0
    client = member.client()
    for value in [-5, 0, *range(1000, 1100), 10**6]:
        client.put(b"/key", b"%d" % value)
    with Prometheus(tmp_path / "prometheus", [member.address], [RECORDING], ["--enable-feature=native-histograms"]) as prometheus:
        assert prometheus.value("histogram_count(moonraft_size)") == 103
        assert 1000 < prometheus.value("histogram_quantile(0.5, moonraft_size)") < 1100
        assert prometheus.value("histogram_fraction(-6, -4, moonraft_size) * 103") == pytest.approx(1)
        assert prometheus.value('histogram_count(etcd_server_request_duration_seconds{type="Put"})') == 103
        assert prometheus.value("histogram_quantile(0.5, etcd_disk_wal_fsync_duration_seconds)") > 0
        eventually(lambda: client.put(b"/key", b"1") and prometheus.value("job_type:moonraft_request_seconds:p99_5m"), PATIENCE)


def test_a_rule_counts_its_changes_in_one_line(member, tmp_path):
    assert apply(member, tmp_path, "count", 'rule.observe("/a/", function() metric.changes_total:inc() end)').returncode == 0
    client = member.client()
    for key in (b"/a/1", b"/b/1", b"/a/2"):
        client.put(key)
    eventually(lambda: scrape(member)[1]['moonraft_changes_total{plugin="count"}'] == 2)


def test_only_the_leader_shows_a_gauge_of_stored_keys(cluster, whole, tmp_path):
    leader, followers = leader_and_followers(cluster)
    assert apply(leader, tmp_path, "keys", """
        declare { metrics = { own = { type = "gauge" }, keys = { type = "gauge" }, all = { type = "gauge", every_member = true } } }
        return { metrics_collect = function()
          metric.own:set(1)
          metric.keys:set(kv.count{ prefix = "/a/" })
          metric.all:set(kv.count{ prefix = "/a/" })
        end }""").returncode == 0
    leader.client.put(b"/a/1")

    def sums():
        pages = [scrape(each)[1] for each in cluster.list()]
        return [sum(page.get('moonraft_%s{plugin="keys"}' % name, 0) for page in pages) for name in ("own", "keys", "all")]

    eventually(lambda: sums() == [3, 1, 3])
    hand_over(leader, followers[0])
    eventually(lambda: sums() == [3, 1, 3] and 'moonraft_keys{plugin="keys"}' in scrape(followers[0])[1])
