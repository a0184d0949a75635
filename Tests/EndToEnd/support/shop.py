"""The production profile as a small company uses it: a team that owns one prefix, secrets, and a script that writes."""

from contextlib import contextmanager

from accounts import BOTH, add_user, password
from harness import moonctl_binary, run
from production import Production

MANIFEST = """
name = "shop-index"
version = "%s"
api = "1"
hooks = ["admit_mutate", "admit_validate"]
capabilities = ["kv.read", "store"]
writes = ["/index/"]
[match]
prefixes = ["/shop/"]
rpcs = ["put", "delete_range", "txn", "range"]
"""

#: Below /shop/items/ it adds a write. It counts the requests for /shop/counted, in the store and in a variable.
SCRIPT = """
local calls = 0
return {
  admit_mutate = function(req)
    for _, op in req:ops() do
      if op.kind == "put" and op:within("/shop/items/") then op:put("/index" .. op.key, "listed") end
      if op.kind == "put" and op.key == "/shop/shouted" then op:set_value(op.value:upper()) end
    end
  end,
  admit_validate = function(req)
    for _, op in req:ops() do
      if op.kind == "put" and op.key == "/shop/counted" then
        local sum = store.incr("sum")
        calls = calls + 1
        req:warn("call " .. calls .. ", sum " .. sum)
      end
      if op.kind == "range" and op:within("/shop/listed/") and not op.keys_only then return false, "only keys" end
      if op.kind == "put" and op.value == "%s" then return false, "not that word" end
    end
  end,
}
"""


def write_plugin(directory, version="1.0.0", forbidden="forbidden"):
    package = directory / "shop-index"
    package.mkdir(exist_ok=True)
    (package / "plugin.toml").write_text(MANIFEST % version)
    (package / "init.lua").write_text(SCRIPT % forbidden)
    return package


@contextmanager
def shop(directory):
    """ann may read and write /shop/. Set 2 adds the plugin `index` to the bundled ones."""
    with Production(directory, ["--clients.console", "--plugins.secret-prefixes=/shop/secret/"]) as production:
        production.start()
        with production.members[0].client() as root:
            add_user(root, "ann", (BOTH, b"/shop/", b"/shop0"))
        production.ctl("plugin", "push", write_plugin(directory), "-m", "index the items")
        production.ctl("plugin", "activate")
        yield production


def ctl(member, *arguments, user="root", **options):
    """Runs moonctl on one member."""
    return run([moonctl_binary(), *member.ctl_flags[:-1], "%s:%s" % (user, password(user)), *arguments], **options)


def kubernetes_object(kind, namespace, name):
    """A built-in object as the API server stores it."""
    def field(number, data):
        assert len(data) < 128
        return bytes([number << 3 | 2, len(data)]) + data
    metadata = field(1, name.encode()) + field(3, namespace.encode()) + b"\x38\x01"
    type_meta = field(1, b"v1") + field(2, kind.encode())
    return b"k8s\0" + field(1, type_meta) + field(2, field(1, metadata) + field(2, b"\xff\x00"))
