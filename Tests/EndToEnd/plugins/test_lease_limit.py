"""Scripts cannot make a lease larger than clients can."""

import pytest

from harness import Server, failure

pytestmark = [pytest.mark.moonraft, pytest.mark.timeout(120)]

MANIFEST = 'name = "fill"\nversion = "1.0.0"\napi = "1"\nhooks = ["admit_mutate"]\nwrites = ["/filled/"]\n[match]\nprefixes = ["/fill/"]\n'
SCRIPT = """return { admit_mutate = function(req)
  for _, op in req:ops() do
    for i = 1, 50 do op:put("/filled" .. op.key .. "/" .. i .. string.rep("k", 8000), "", { lease = math.tointeger(op.value) }) end
  end
end }"""


def test_the_writes_of_a_script_do_not_pass_the_limit_of_a_lease(tmp_path, binary):
    plugin = tmp_path / "plugins/fill"
    plugin.mkdir(parents=True)
    (plugin / "plugin.toml").write_text(MANIFEST)
    (plugin / "init.lua").write_text(SCRIPT)
    config = tmp_path / "node.toml"
    config.write_text('[limits]\nmemory = "128MiB"\n[plugins]\nfolder = "%s"\n[[plugin]]\nname = "fill"\n' % plugin.parent)
    member = Server(tmp_path, config=config).start()
    try:
        with member.client() as client:
            client.grant(600, ID=7)
            client.grant(600, ID=8)
            # The end of the lease may need 48 MiB, and each put adds 0.8 MB.
            for number in range(63):
                client.put(b"/fill/%d" % number, b"7")
            assert "use several leases" in failure(client.put, b"/fill/new", b"7")[1]
            client.put(b"/fill/0", b"7")
            client.put(b"/fill/new", b"8")
    finally:
        member.stop()
