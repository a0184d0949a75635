"""A real Prometheus beside the servers, with windows so short that alerts come and go within seconds."""

import json
import os
import re
import shutil
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

from harness import ROOT, eventually, free_port

RULES = ROOT / "deploy/prometheus/alerts.yml"
RECORDING = ROOT / "deploy/prometheus/recording.yml"
#: Seconds over which rates are taken here; the rules say minutes and hours.
WINDOW = 10
#: Seconds to wait for what Prometheus shows. Only a failing test needs them all.
PATIENCE = 60


def program():
    """Prometheus from PROMETHEUS, the path, or where scripts/install-deps.sh unpacks it; None without any."""
    unpacked = ROOT / ".build-prometheus/usr/bin/prometheus"
    named = os.environ.get("PROMETHEUS")
    return named or shutil.which("prometheus") or (str(unpacked) if unpacked.exists() else None)


def hurried(rules):
    """The rules with every window and forecast cut to WINDOW, and no waiting time."""
    rules = re.sub(r"\[\d+[smhd](:\d+[smhd])?\]", lambda m: "[%ds%s]" % (WINDOW, ":1s" if m[1] else ""), rules)
    rules = re.sub(r"4 ?\* ?(3600|60 ?\* ?60)", str(WINDOW), rules)
    return re.sub(r"^ +'?(for|interval)'?: .*\n", "", rules, flags=re.M)


class Prometheus:
    """Scrapes the addresses every second as the job `etcd`."""

    def __init__(self, directory, addresses, rules=(RULES,), flags=()):
        self.directory = Path(directory)
        self.directory.mkdir(parents=True, exist_ok=True)
        files = []
        for number, path in enumerate(rules):
            files.append(str(self.directory / ("rules-%d.yml" % number)))
            Path(files[-1]).write_text(hurried(Path(path).read_text()))
        configuration = self.directory / "prometheus.yml"
        configuration.write_text(json.dumps({
            "global": {"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"},
            "rule_files": files,
            "scrape_configs": [{"job_name": "etcd", "static_configs": [{"targets": list(addresses)}]}]}))
        self.address = "127.0.0.1:%d" % free_port()
        with open(self.directory / "log", "wb") as log:
            self.process = subprocess.Popen(
                [program(), "--config.file", str(configuration), "--storage.tsdb.path", str(self.directory / "data"),
                 "--web.listen-address", self.address, *flags], stdout=log, stderr=log)

    def __enter__(self):
        try:
            eventually(self.has_scraped, PATIENCE)
            return self
        except BaseException:
            self.__exit__()
            raise

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait()

    def has_scraped(self):
        try:
            return self.value("count(up)")
        except OSError:
            assert self.process.poll() is None, (self.directory / "log").read_text()[-1000:]
            return False

    def get(self, path):
        """Raises if Prometheus does not respond, so that its silence cannot pass for the end of an alert."""
        try:
            return json.load(urllib.request.urlopen("http://%s/api/v1/%s" % (self.address, path), timeout=PATIENCE))["data"]
        except urllib.error.HTTPError as error:
            if error.code == 503:       # it is still starting
                raise
            raise AssertionError("%s: %s" % (path, error.read().decode()))

    def query(self, expression):
        """What the expression gives now, by labels."""
        found = self.get("query?" + urllib.parse.urlencode({"query": expression})).get("result", [])
        return {tuple(sorted(one["metric"].items())): float(one["value"][1]) for one in found}

    def value(self, expression):
        """The value of an expression that gives one or nothing."""
        return next(iter(self.query(expression).values()), None)

    def alerts(self):
        """The names of the alerts that stand."""
        return {alert["labels"]["alertname"] for alert in self.get("alerts").get("alerts", [])}

    def watch(self, seconds):
        """Every alert that stands at any time within these seconds."""
        seen, end = set(), time.monotonic() + seconds
        while time.monotonic() < end:
            seen |= self.alerts()
            time.sleep(0.5)
        return seen


def exposition(text):
    """({name: type}, {series with labels: value}) of what `/metrics` returns."""
    types, series = {}, {}
    for line in text.splitlines():
        if line.startswith("# TYPE "):
            name, kind = line[7:].split(" ")
            assert name not in types, "two TYPE lines for " + name
            types[name] = kind
        elif line and not line.startswith("#"):
            name, value = line.rsplit(" ", 1)
            assert name not in series, "series twice: " + name
            series[name] = float(value)
    return types, series


def scrape(server):
    """The exposition of one server."""
    return exposition(urllib.request.urlopen(server.url + "/metrics", timeout=5).read().decode())
