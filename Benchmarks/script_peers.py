#!/usr/bin/env python3
"""The CPU time of scripts, beside the same code in Valkey or Redis 7, and in plain Lua with lua-cjson.

    script_peers.py bin/moonraft [--valkey valkey-server] [--rounds N]

Both servers sync each write, and get 50 calls at a time.
"""

import argparse
import contextlib
import json
import random
import resource
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import redis
import scripted
from calls import field, put
from compare import number, row
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from servers import Cluster

ACCOUNTS = [b"/bank/%d" % each for each in range(10_000)]
DOCUMENTS = scripted.writes(10_000)
#: It needs `get`, `set` and `json`.
FUNCTIONS = f"""
local function transfer(order)
  local from, to = get(order.from), get(order.to)
  if from < 1 then error("not enough money") end
  set(order.from, from - 1)
  set(order.to, to + 1)
  return from - 1
end
local function sum(order)
  local total = 0
  for account = order.from, order.from + 99 do total = total + get(account) end
  return total
end
local function sort()
  local words = {{}}
  for i = 1, 1000 do words[i] = tostring(i * 2654435761 % 4294967296) end
  for _ = 1, 10 do table.sort(table.move(words, 1, 1000, 1, {{}})) end
  return #words
end
local function encode()
  local document = json.decode([[{DOCUMENTS[0][1].decode()}]])
  for _ = 1, 1000 do json.encode(document) end
  return 1000
end
"""
PLUGIN = """
local function get(account) return tonumber(kv.get("/bank/" .. account).value) end
local function set(account, value) kv.put("/bank/" .. account, value) end
""" + FUNCTIONS + "return { procedures = { transfer = transfer, sum = sum, sort = sort, encode = encode } }"
MANIFEST = """name = "bank"
version = "1.0.0"
api = "1"
capabilities = ["kv.read"]
writes = ["/bank/"]
budget = { instructions = 20_000_000, time = "1s" }
procedures = { transfer = {}, sum = {}, sort = {}, encode = {} }
"""
LIBRARY = """#!lua name=bank
local function get(account) return tonumber(redis.call("GET", "/bank/" .. account)) end
local function set(account, value) redis.call("SET", "/bank/" .. account, value) end
""" + FUNCTIONS + (scripted.HERE / "plugins/policy/init.lua").read_text().partition("local M")[0] + """
redis.register_function("transfer", function(_, values) return transfer(cjson.decode(values[1])) end)
redis.register_function("sum", function(_, values) return sum(cjson.decode(values[1])) end)
redis.register_function("put", function(_, values)
  local text = problem(values[1], cjson.decode(values[2]))
  return text and redis.error_reply(text) or redis.call("SET", values[1], values[2])
end)
"""
ROWS = {
    "put": "a policy on 1 KiB of JSON", "transfer": "a procedure: a transfer", "sum": "a procedure: 100 reads",
    "sort": "10 sorts of 1,000 words", "encode": "1,000 calls of json.encode"}
CALLS = {"transfer": 10_000, "sum": 2000, "sort": 50, "encode": 50}


def orders(name: str) -> list[bytes]:
    chance = random.Random(1)
    return [json.dumps(dict(zip(("from", "to"), chance.sample(range(9900), 2)))).encode() for _ in range(CALLS[name])]


def microseconds_each(cpu: Callable[[], float], work: Callable[..., object], calls: list) -> float:
    before = cpu()
    work(calls)
    return (cpu() - before) / len(calls)


def measure_moonraft(command: str, port: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as directory:
        flags = scripted.flags(directory, ["policy", "bank"])
        package = Path(directory, "plugins/bank")
        package.mkdir()
        (package / "init.lua").write_text(PLUGIN)
        (package / "plugin.toml").write_text(MANIFEST)
        with Cluster(command, port, moonraft_flags=flags) as cluster:
            connection = cluster.connect()

            def cpu() -> float:
                cluster.settle()
                return cluster.cpu()

            def call(calls: list[tuple[str, bytes]]) -> None:
                for first in range(0, len(calls), 50):
                    for method, message in calls[first:first + 50]:
                        connection.start(method, message)
                    connection.wait()

            call([("KV/Put", put(account, b"1000")) for account in ACCOUNTS])
            found = {"put": microseconds_each(cpu, call, [("KV/Put", put(*pair)) for pair in DOCUMENTS])}
            for name in CALLS:
                messages = [field(1, b"bank/" + name.encode()) + field(2, each) for each in orders(name)]
                found[name] = microseconds_each(cpu, call, [("/moonraftpb.Procedures/Call", each) for each in messages])
            return found


@contextlib.contextmanager
def started_valkey(command: str, port: int) -> Iterator[subprocess.Popen]:
    flags = ["--bind", "127.0.0.1", "--port", str(port), "--save", "", "--appendonly", "yes", "--appendfsync", "always"]
    with tempfile.TemporaryDirectory() as directory, subprocess.Popen([command, *flags], cwd=directory, stdout=subprocess.DEVNULL) as server:
        try:
            yield server
        finally:
            server.kill()


def measure_valkey(command: str, port: int) -> dict[str, float]:
    with started_valkey(command, port) as server:
        client = redis.Redis("127.0.0.1", port, retry=Retry(ConstantBackoff(0.1), 100))
        client.function_load(LIBRARY)
        client.mset(dict.fromkeys(ACCOUNTS, 1000))

        def cpu() -> float:
            return time.clock_gettime(~server.pid << 3 | 2) * 1e6

        def call(calls: list[tuple]) -> None:
            for first in range(0, len(calls), 50):
                pipeline = client.pipeline(transaction=False)
                for name, *values in calls[first:first + 50]:
                    pipeline.fcall(name, 0, *values)
                pipeline.execute()

        found = {"put": microseconds_each(cpu, call, [("put", *pair) for pair in DOCUMENTS])}
        return found | {name: microseconds_each(cpu, call, [(name, each) for each in orders(name)]) for name in ("transfer", "sum")}


def measure_lua() -> dict[str, float]:
    def cpu() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return (usage.ru_utime + usage.ru_stime) * 1e6

    def call(names: list[str]) -> None:
        subprocess.run(["lua5.4", "-e", 'local json = require("cjson")' + FUNCTIONS + "() ".join(names) + "()"], check=True)

    return {name: microseconds_each(cpu, call, [name] * CALLS[name]) for name in ("sort", "encode")}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("moonraft")
    parser.add_argument("--valkey", default=shutil.which("valkey-server") or "redis-server")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--port", type=int, default=24790)
    options = parser.parse_args()
    rounds = [
        (measure_valkey(options.valkey, options.port) | measure_lua(), measure_moonraft(options.moonraft, options.port))
        for _ in range(options.rounds)]
    row("Work", "Peer, µs", "Moonraft, µs", "Ratio")
    row(*["---"] * 4)
    for name, title in ROWS.items():
        peer, own = (statistics.median(each[side][name] for each in rounds) for side in (0, 1))
        row(title, number(peer), number(own), f"{own / peer:.2f}")


if __name__ == "__main__":
    main()
