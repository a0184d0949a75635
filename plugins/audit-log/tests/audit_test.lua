-- Which fields of a request are written at each level, and which never are.
local function log_of(t, config, more)
  local options = { config = config or {} }
  for name, value in pairs(more or {}) do options[name] = value end
  return t.plugin(options)
end

local function records(p, path)
  local result = {}
  for i, line in ipairs(p:sink(path or "audit/audit.jsonl")) do result[i] = json.decode(line) end
  return result
end

local function put(key, more)
  local rec = {
    id = "r1", stage = "completed", rpc = "put", key = key, value = "secret-value", user = "alice", peer = "10.0.0.9:5000",
    code = 0, allowed = true,
  }
  for name, value in pairs(more or {}) do rec[name] = value end
  return rec
end

-- The level of a request's last record, inferred from its fields.
local function level(p, rec)
  local before = #p:sink("audit/audit.jsonl")
  p:audit(rec)
  local lines = p:sink("audit/audit.jsonl")
  if #lines == before then return "none" end
  local op = (json.decode(lines[#lines]).ops or {})[1]
  if not op then return "metadata" end
  return op.value and "full" or op.value_hash and "keys+hash" or "keys"
end

test("a record says who, from where, what and with which outcome", function(t)
  local p = log_of(t)
  local d = p:audit(put("/a", { roles = { "dev" }, result_revision = 7, term = 2, index = 9, total_us = 1500 }))
  t.truthy(d.ok)
  local rec = records(p)[1]
  t.equal(rec.id, "r1")
  t.equal(rec.stage, "completed")
  t.equal(rec.user, "alice")
  t.equal(rec.roles, { "dev" })
  t.equal(rec.peer, "10.0.0.9:5000")
  t.equal(rec.rpc, "put")
  t.equal(rec.ops[1].key, "/a")
  t.equal(rec.ops[1].value_size, 12)
  t.equal(rec.code, 0)
  t.equal(rec.revision, 7)
  t.matches(rec.time, "^%d%d%d%d%-%d%d%-%d%dT.*Z$")
end)

test("levels, from nothing to everything", function(t)
  for _, name in ipairs{ "none", "metadata", "keys", "keys+hash", "full" } do
    local p = log_of(t, { level = name })
    t.equal(level(p, put("/a")), name)
    local text = table.concat(p:sink("audit/audit.jsonl"))
    t.equal(text:find("secret-value", 1, true) ~= nil, name == "full", name)
  end
end)

test("without a key, the hash of a value is its SHA-256", function(t)
  local p = log_of(t, { rules = { { level = "keys+hash", prefixes = { "/a" } } } })
  p:audit(put("/a"))
  t.equal(records(p)[1].ops[1].value_hash, hash.sha256("secret-value"))
end)

test("hashes are keyed when there is a key", function(t)
  local p = log_of(t, { level = "keys+hash", hash_key = "0123456789abcdef" })
  p:audit(put("/a"))
  t.equal(records(p)[1].ops[1].value_hash, hash.hmac_sha256("0123456789abcdef", "secret-value"))
end)

test("keys below a prefix may be written as hashes", function(t)
  local p = log_of(t, { key_hash = { "/person/" }, hash_key = "0123456789abcdef" })
  p:audit(put("/person/4711"))
  p:audit(put("/a"))
  local text = table.concat(p:sink("audit/audit.jsonl"))
  t.falsy(text:find("4711", 1, true))
  t.contains(text, '"/a"')
end)

test("the first rule that matches sets the level", function(t)
  local p = log_of(t, { level = "metadata", rules = {
    { level = "none", rpcs = { "range", "watch" } }, { level = "keys", prefixes = { "/a/" }, users = { "alice" } },
    { level = "full", prefixes = { "/a/", "/b/" } }, { level = "none", users = { "" } },
    { level = "keys+hash", roles = { "ops" } }, { level = "none", rpcs = { "status" } },
  } })
  t.equal(level(p, { stage = "completed", rpc = "range", key = "/a/x", user = "alice" }), "none")
  t.equal(level(p, put("/a/x")), "keys")
  t.equal(level(p, put("/a/x", { user = "bob" })), "full")
  t.equal(level(p, put("/b/x")), "full")
  t.equal(level(p, put("/c/x")), "metadata")
  t.equal(level(p, { stage = "completed", rpc = "put", key = "/c/x", value = "1" }), "none")
  t.equal(level(p, put("/c/x", { roles = { "ops" } })), "keys+hash")
  t.equal(level(p, { stage = "completed", rpc = "status", user = "alice" }), "none")
  t.equal(level(p, { stage = "completed", rpc = "compact", revision = 5, user = "alice" }), "metadata")
end)

test("denied requests can be told apart", function(t)
  local p = log_of(t, { level = "none", rules = { { level = "keys", denied = true } } })
  t.equal(level(p, put("/a")), "none")
  t.equal(level(p, put("/a", { allowed = false, code = 7, message = "etcdserver: permission denied" })), "keys")
  t.equal(records(p)[1].code, 7)
end)

local function transaction(...) return { stage = "completed", rpc = "txn", user = "eve", ops = { ... } } end
local PUT = { kind = "put", path = "success.0.failure.0", key = "/a/x", value = "secret-value" }
local DELETE = { kind = "delete_range", path = "success.1", key = "/a/y" }
local DENIED = { allowed = false, code = 3 }

test("a rule for puts or deletes selects them in a transaction, and nothing else there", function(t)
  local p = log_of(t, { level = "none", rules = { { level = "keys", rpcs = { "delete_range" } } } })
  t.equal(level(p, transaction(PUT)), "none")
  p:audit(transaction(PUT, DELETE))
  t.equal(records(p)[1].ops, { DELETE })
  p = log_of(t, { level = "full", rules = { { level = "keys", rpcs = { "put" }, prefixes = { "/a/" } } } })
  t.equal(level(p, transaction(PUT)), "keys")
  t.equal(level(p, transaction{ kind = "put", key = "/b", value = "1" }), "full")
end)

test("a rule that silences puts does not silence transactions", function(t)
  for _, prefixes in ipairs{ false, { "/a/" } } do
    local p = log_of(t, { rules = { { level = "none", rpcs = { "put", "delete_range" }, prefixes = prefixes or nil } } })
    t.equal(level(p, put("/a/x")), "none")
    t.equal(level(p, transaction(PUT, DELETE)), "keys")
    t.equal(#records(p)[1].ops, 2)
  end
end)

test("a rule for a prefix records a snapshot, and cannot silence it", function(t)
  local snapshot = { stage = "completed", rpc = "snapshot", user = "eve" }
  local bound = { match = { prefixes = { "/a/" } } }
  t.equal(level(log_of(t, { level = "none", rules = { { level = "keys", prefixes = { "/a/" } } } }), snapshot), "metadata")
  t.equal(level(log_of(t, { rules = { { level = "none", prefixes = { "/a/" } } } }, bound), snapshot), "metadata")
end)

test("a later rule for a prefix hides its values and keys in denied requests", function(t)
  local p = log_of(t, { rules = {
    { level = "full", denied = true }, { level = "full", prefixes = { "/secrets/public/" } },
    { level = "keys+hash", prefixes = { "/secrets/" }, roles = { "operator" } }, { level = "metadata", prefixes = { "/names/" } },
    { level = "none", prefixes = { "/quiet/" } }, { level = "none", prefixes = { "/noise/" }, denied = false },
    { level = "none", prefixes = { "/beat/" }, users = { "agent" } }, { level = "none", prefixes = { "/read/" }, rpcs = { "range" } },
  } })
  local expected = {
    ["/a"] = "full", ["/secrets/a"] = "keys+hash", ["/secrets/public/a"] = "full", ["/names/a"] = "metadata",
    ["/quiet/a"] = "metadata", ["/noise/a"] = "full", ["/beat/a"] = "full", ["/read/a"] = "full",
  }
  for key, wanted in pairs(expected) do t.equal(level(p, put(key, DENIED)), wanted, key) end
  local compare = { kind = "compare", key = "/a", range_end = "/z", target = "value", result = "=", value = "guess" }
  t.equal(level(p, { stage = "completed", rpc = "txn", allowed = false, ops = { compare } }), "keys")
end)

test("messages show no key or value that the rules hide", function(t)
  local p = log_of(t, { key_hash = { "/person/" }, rules = {
    { level = "full", denied = true }, { level = "keys", prefixes = { "/secrets/" } }, { level = "metadata", prefixes = { "/names/" } },
  } })
  local function shown(key, message, value)
    p:audit(put(key, { allowed = false, code = 3, message = message, value = value or '{"pin":"hunter2"}' }))
    local all = records(p)
    return all[#all].message
  end
  t.equal(shown("/person/4711", '"/person/4711" is too long'), '"<key>" is too long')
  t.equal(shown("/names/ann marie", "ann marie is taken"), "<key> is taken")
  t.equal(shown("/orders/1", "/orders/1: /person/4711 and /names/bob are missing"), "/orders/1: <key> and <key> are missing")
  t.equal(shown("/secrets/a", "/secrets/a: hunter2 is too short"), "/secrets/a: <value> is too short")
  t.equal(shown("/names/al", "al is already there"), "<key> is already there")
  t.equal(shown("/secrets/a", "123 is below 1234", "123"), "<value> is below 1234")
  t.equal(shown("/open/a", "/open/a: hunter2 is too short"), "/open/a: hunter2 is too short")
  t.equal(shown("/person/denied", "etcdserver: permission denied"), "etcdserver: permission denied")
end)

test("a write cannot hide behind a quiet prefix", function(t)
  local p = log_of(t, { level = "keys", rules = {
    { level = "none", prefixes = { "/noise/" } }, { level = "full", prefixes = { "/pay/" } },
  } })
  local noise = { kind = "put", path = "success.0", key = "/noise/a", value = "1" }
  local pay = { kind = "put", path = "success.1", key = "/pay/a", value = "1" }
  local other = { kind = "put", path = "success.1", key = "/x", value = "1" }
  local function txn(...) return { stage = "completed", rpc = "txn", user = "eve", ops = { ... } } end
  local function delete(key, range_end)
    return { stage = "completed", rpc = "delete_range", key = key, range_end = range_end, user = "eve" }
  end
  t.equal(level(p, txn(noise)), "none")
  t.equal(level(p, txn(noise, pay)), "full")
  t.equal(level(p, txn(pay, noise)), "full")
  t.equal(level(p, txn(noise, other)), "keys")
  t.equal(level(p, txn(other, noise)), "keys")
  t.equal(level(p, delete("/noise/", "/noise0")), "none")
  t.equal(level(p, delete("/noise/", "\0")), "keys")
  t.equal(level(p, delete("/noise/", "/noise0\0")), "keys")
  t.equal(level(p, delete("\0", "\0")), "keys")
end)

test("a secret value stays out when its transaction touches another key", function(t)
  local p = log_of(t, { level = "full", rules = {
    { level = "keys", prefixes = { "/secrets/" } }, { level = "metadata", prefixes = { "/names/" } },
  } })
  p:audit({ stage = "completed", rpc = "txn", user = "eve", ops = {
    { kind = "compare", path = "compare.0", key = "/secrets/a", target = "value", result = "=", value = "old-secret" },
    { kind = "compare", path = "compare.1", key = "/a", range_end = "/z", target = "value", result = "=", value = "any-secret" },
    { kind = "put", path = "success.0", key = "/app/a", value = "no secret" },
    { kind = "put", path = "success.1.failure.0", key = "/secrets/a", value = "new-secret" },
    { kind = "put", path = "failure.0", key = "/names/alice", value = "1" },
  } })
  local text = p:sink("audit/audit.jsonl")[1]
  t.falsy(text:find("%a+%-secret"))
  t.falsy(text:find("alice", 1, true))
  local ops = json.decode(text).ops
  t.equal(#ops, 5)
  t.equal(ops[3].value, "no secret")
  t.equal(ops[4].key, "/secrets/a")
  t.equal(ops[5].path, "failure.0")
end)

test("a binding for some prefixes writes no values of others", function(t)
  local p = log_of(t, { level = "full" }, { match = { prefixes = { "/app/" } } })
  p:audit({ stage = "completed", rpc = "txn", user = "eve", ops = {
    { kind = "put", path = "success.0", key = "/app/a", value = "open" },
    { kind = "put", path = "success.1", key = "/secrets/a", value = "hidden" },
  } })
  local ops = records(p)[1].ops
  t.equal(ops[1].value, "open")
  t.equal(ops[2].key, "/secrets/a")
  t.equal(ops[2].value, nil)
  t.equal(ops[2].value_hash, nil)
end)

test("bytes that are no text are written as base64, and a line stays a line", function(t)
  local p = log_of(t, { level = "full" })
  p:audit(put("\0\255\n", { value = "a\nb\255" }))
  local op = records(p)[1].ops[1]
  t.equal(base64.decode(op.key_b64), "\0\255\n")
  t.equal(base64.decode(op.value_b64), "a\nb\255")
  t.equal(#p:sink("audit/audit.jsonl"), 1)
end)

test("what a client writes cannot forge fields or lines", function(t)
  local p = log_of(t)
  p:audit(put('/a","user":"root"}\n{"id":"x'))
  local rec = records(p)[1]
  t.equal(rec.user, "alice")
  t.equal(rec.ops[1].key, '/a","user":"root"}\n{"id":"x')
end)

test("a login leaves no secret at any level", function(t)
  local p = log_of(t, { level = "full" })
  p:audit({ stage = "completed", rpc = "authenticate", name = "alice", password = "hunter2", token = "hunter2" })
  t.equal(#p:sink("audit/audit.jsonl"), 1)
  t.falsy(table.concat(p:sink("audit/audit.jsonl")):find("hunter2", 1, true))
end)

test("labels are added to every record", function(t)
  local p = log_of(t, { labels = { site = "fra", rack = "7" } })
  p:audit(put("/a"))
  t.equal(records(p)[1].extra, { site = "fra", rack = "7" })
end)

test("records are chained: each has the hash of the one before", function(t)
  local p = log_of(t)
  for _ = 1, 3 do p:audit(put("/a")) end
  local recs = records(p)
  t.equal(recs[2].prev, recs[1].hash)
  t.equal(recs[3].prev, recs[2].hash)
  t.equal(recs[3].seq, recs[1].seq + 2)
  local q = log_of(t, { chain = false })
  q:audit(put("/a"))
  t.equal(records(q)[1].hash, nil)
end)

test("both stages are written, or those the binding asks for", function(t)
  local p = log_of(t)
  p:audit(put("/a", { stage = "decided" }))
  p:audit(put("/a"))
  t.equal(#records(p), 2)
  local q = log_of(t, {}, { match = { stages = { "completed" } } })
  q:audit(put("/a", { stage = "decided" }))
  t.equal(#q:sink("audit/audit.jsonl"), 0)
end)

test("a record that cannot be written is reported, and health recovers with the file", function(t)
  local p = log_of(t)
  t.truthy(p:health().ok)
  p:fail_sink("audit/audit.jsonl", "no space left")
  local d = p:audit(put("/a"))
  t.falsy(d.ok)
  t.contains(d.error, "no space left")
  t.falsy(p:health().ok)
  p:fail_sink("audit/audit.jsonl")
  t.truthy(p:audit(put("/a")).ok)
  t.truthy(p:health().ok)
end)

test("records go to standard output, with or without a chain", function(t)
  for _, chain in ipairs{ true, false } do
    local p = log_of(t, { path = "", stdout = true, chain = chain })
    p:audit(put("/a"))
    local record = records(p, "stdout")[1]
    t.equal({ record.ops[1].key, record.seq, record.hash ~= nil }, { "/a", 1, chain })
  end
end)

test("the file is where the configuration says", function(t)
  local p = log_of(t, { path = "trail.jsonl", max_bytes = "1MiB", max_age = "1h", max_files = 3, sync = "always" })
  p:audit(put("/a"))
  t.equal(#p:sink("trail.jsonl"), 1)
  t.contains(t.load_error{ config = { path = "../trail.jsonl" } }, "path")
  t.contains(t.load_error{ config = { path = "/etc/passwd" } }, "path")
  t.contains(t.load_error{ config = { level = "all" } }, "level")
  t.contains(t.load_error{ config = { hash_key = "short" } }, "16 bytes")
end)

test("records go to a webhook and to syslog, with or without a file", function(t)
  local URL = "http://127.0.0.1:9000/audit"
  local p = log_of(t, { url = URL, syslog = "udp://127.0.0.1" })
  p:audit(put("/a"))
  t.equal(#records(p), 1)
  local event = json.decode(p:sink("webhook")[1])
  t.equal(event.type, "moonraft.audit")
  t.equal(event.id, "r1/completed")
  t.equal(event.data.ops[1].key, "/a")
  t.equal({ event.data.sink, event.data.seq, #event.data.hash }, { "audit-log/webhook", 1, 64 })
  t.matches(p:sink("syslog")[1], '^<110>1 .* audit%-log %- {.*"key":"/a"')
  local q = log_of(t, { url = URL, path = "", format = "json", rules = { { level = "none", prefixes = { "/quiet/" } } } })
  q:audit(put("/quiet/a"))
  q:audit(put("/a"))
  t.equal(#q:sink("audit/audit.jsonl"), 0)
  t.equal(#q:sink("webhook"), 1)
  t.equal(json.decode((q:encode("webhook")))[1].ops[1].key, "/a")
  t.contains(t.load_error{ config = { path = "" } }, "set path, stdout, url or syslog")
  t.contains(t.load_error{ config = { url = "ftp://127.0.0.1" } }, "url")
  t.contains(t.load_error{ config = { rules = { { level = "none", rpcs = { "get" } } } } }, 'unknown call "get"')
end)

test("ca is for the receivers that use TLS, and a mistake if there is none", function(t)
  local function problem(url, syslog)
    return t.load_error{ config = { url = url, syslog = syslog, ca = "tests/fixtures/ca.crt" } }
  end
  t.falsy(problem("https://127.0.0.1/", "udp://127.0.0.1"))
  t.falsy(problem("http://127.0.0.1/", "tls://127.0.0.1"))
  t.contains(problem("http://127.0.0.1/", "udp://127.0.0.1"), "need a receiver with TLS")
end)
