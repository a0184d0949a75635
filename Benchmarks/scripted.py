"""Scripted writes: a realistic document of 1 KiB, and the plugins that check, index, audit and count it."""

import json
import random
import shutil
from pathlib import Path

HERE = Path(__file__).resolve().parent
KEYS = 2000
BINDINGS = {
    "policy": 'match.prefixes = ["/services/"]',
    "key-validation": """
        [[plugin.config.rules]]
        prefix = "/services/"
        patterns = ["^/services/[a-z0-9-]+/[a-z0-9-]+$"]
        max_key_bytes = 128
        max_value_bytes = "16KiB"
        fields = { name = "string", owner = "string", replicas = "integer", tags = "array?", "tags.*" = "string" }""",
    "audit-log": """
        failure.audit = "closed"
        config.rules = [{ level = "keys", denied = true }, { level = "none", rpcs = ["range", "watch", "status"] }]""",
    "json-schema": 'config.rules = [{ prefix = "/services/", file = "service.schema.json" }]',
    "index": 'config = { source = "/services/", prefix = "/by-zone/", by = "zone" }',
    "metrics": 'config.prefixes = ["/services/"]',
}
#: The plugins of each configuration.
CONFIGURATIONS = {name: [name] for name in BINDINGS if name != "metrics"} | {"six plugins": list(BINDINGS)}
#: These reject a value that is not JSON.
VALIDATORS = {"policy", "key-validation", "json-schema", "index"}
#: A line for `flags_with_provider` that asks the same question for each put.
LOOK_UP = 'if not provider.get("other", { "small" }).open then return false, "the ticket is closed" end'


def writes(count):
    """Keys and values: each key once, and then in random order."""
    chance = random.Random(1)
    return [service(number if number < KEYS else chance.randrange(KEYS), chance) for number in range(count)]


def service(number, chance):
    """About 50 values. One write in twenty moves the service to another zone, which changes the index."""
    def digits(count):
        return chance.randbytes(count // 2).hex()

    team, name = "team-%03d" % (number % 50), "web-%08x" % (number * 2654435761 % 2**32)
    value = {
        "name": name, "owner": team, "tier": "backend", "zone": "zone-%d" % (number % 7 if chance.random() > 0.05 else 7),
        "replicas": chance.randint(1, 9), "enabled": True, "image": "registry.example.org/%s/web@sha256:%s" % (team, digits(64)),
        "labels": {"app": name, "release": digits(8), "environment": "production", "cost-center": digits(6)},
        "ports": [{"name": each, "port": port, "protocol": "TCP"} for port, each in enumerate(("http", "grpc", "metrics"), 8080)],
        "env": [{"name": each, "value": digits(24)} for each in ("DATABASE", "CACHE", "QUEUE", "TRACE_ID")],
        "resources": {"cpu": 0.5, "memory": "512Mi"}, "health": {"path": "/healthz", "interval": 10, "timeout": 2},
        "tags": ["public", "critical", "eu"], "description": ""}
    value["description"] = ("Serves the pages of the shop. " * 10)[:1024 - len(json.dumps(value, separators=(",", ":")))]
    return ("/services/%s/%s" % (team, name)).encode(), json.dumps(value, separators=(",", ":")).encode()


def flags(directory, plugins):
    """Writes a configuration with these plugins, and returns the flags that select it."""
    directory = Path(directory)
    for source in (HERE.parent / "plugins", HERE / "plugins"):
        shutil.copytree(source, directory / "plugins", dirs_exist_ok=True)
    shutil.copy(HERE / "service.schema.json", directory)
    (directory / "node.toml").write_text("".join('[[plugin]]\nname = "%s"\n%s\n' % (name, BINDINGS.get(name, "")) for name in plugins))
    return ["--config", str(directory / "node.toml")]


def flags_with_provider(directory, line, url):
    """Like `flags` for the plugin `policy`, whose hook begins with this line and can ask the provider `other`."""
    selection, package = flags(directory, ["policy"]), Path(directory) / "plugins/policy"
    before, hook, after = (package / "init.lua").read_text().partition("function M.admit_validate(req)\n")
    (package / "init.lua").write_text(before + hook + line + "\n" + after)
    with open(package / "plugin.toml", "a") as manifest, open(Path(directory) / "node.toml", "a") as config:
        manifest.write('providers = ["other"]\n')
        config.write('providers.other = { url = "%s", cache = "1h", timeout = "30s" }\n' % url)
    return selection
