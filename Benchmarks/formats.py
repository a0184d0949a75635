#!/usr/bin/env python3
"""Measures whether a sink keeps up with a member's full rate of puts, and how fast it empties a backlog.

    Benchmarks/formats.py bin/moonraft [--plugin change-feed] [--formats loki otlp] [--puts 200000]

All rates are in puts, of which each has two audit records. The receiver only counts. `cloudevents` runs no Lua.
"""

import argparse
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from calls import put
from servers import Cluster

ROOT = Path(__file__).resolve().parent.parent
FORMATS = ["cloudevents", "json", "jsonl", "elasticsearch", "loki", "splunk", "otlp", "fluentd"]
#: Text that each record of a put has once, and the records of a put.
PLUGINS = {"audit-log": (b"value_size", 2), "change-feed": (b"create_revision", 1)}
#: A success for every format.
RESPONSE = b'{"errors":false,"code":0}'


class Handler(BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.is_open.wait()
        self.server.records += body.count(self.server.marker)
        self.send_response(200)
        self.send_header("Content-Length", str(len(RESPONSE)))
        self.end_headers()
        self.wfile.write(RESPONSE)

    def log_message(self, *_):
        pass


class Receiver(ThreadingHTTPServer):
    """Holds back its response while it is not open."""

    def __init__(self, marker):
        super().__init__(("127.0.0.1", 0), Handler)
        self.marker, self.records, self.is_open = marker, 0, threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """The end of a member resets its connection."""

    def seconds_until(self, records):
        start = time.monotonic()
        while self.records < records:
            if time.monotonic() > start + 60:
                raise SystemExit("only %d of %d records have arrived" % (self.records, records))
            time.sleep(0.005)
        return time.monotonic() - start


def measure(options, name, config):
    marker, records_per_put = PLUGINS[options.plugin]
    receiver, records = Receiver(marker), options.puts * records_per_put
    config.write_text('[[plugin]]\nname = "%s"\n[plugin.config]\nurl = "http://127.0.0.1:%d/"\nformat = "%s"\ntimeout = "5m"\n' % (
        options.plugin, receiver.server_port, name) + ('path = ""\nmax_waiting = "4GiB"\n' if options.plugin == "audit-log" else ""))
    with Cluster(options.moonraft, options.port, flags=["--config", config, "--plugins.folder", ROOT / "plugins"]) as cluster:
        def load():
            return cluster.load("Put", put(b"/config/key", b"v" * 256), 10, 10, options.puts)["calls per second"]

        receiver.is_open.set()
        rate = load()
        lag = receiver.seconds_until(records)
        receiver.is_open.clear()
        load()
        cluster.settle()
        cpu = cluster.cpu()
        receiver.is_open.set()
        emptied = options.puts / receiver.seconds_until(2 * records)
        print("| %s | %.0f | %.2f | %.0f | %.1f | %.1f |" % (name, rate, lag, emptied, emptied / rate, (cluster.cpu() - cpu) / records))
    receiver.shutdown()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("moonraft")
    parser.add_argument("--plugin", choices=PLUGINS, default="audit-log")
    parser.add_argument("--formats", nargs="+", choices=FORMATS, default=FORMATS)
    parser.add_argument("--puts", type=int, default=200_000)
    parser.add_argument("--port", type=int, default=23790)
    options = parser.parse_args()
    print("| Format | Puts per second | Lag at the end, s | Backlog, puts per second | Ratio | CPU per sent record, µs |")
    print("|---|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as directory:
        for name in options.formats:
            measure(options, name, Path(directory) / "node.toml")


if __name__ == "__main__":
    main()
