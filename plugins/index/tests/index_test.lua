local function index(t, config, options)
  config.source, config.prefix = "/s/", "/d/"
  options = options or {}
  options.config = config
  return t.plugin(options)
end

local function put(p, name, value, lease)
  return p:write{ rpc = "put", key = "/s/" .. name, value = json.encode(value), lease = lease }
end

local function delete(p, name) return p:write{ rpc = "delete_range", key = "/s/" .. name } end

test("an entry follows its key until the lease expires", function(t)
  local p = index(t, { by = "address.city" }, { leases = { [7] = { ttl = 5, remaining = 5 } } })
  t.allowed(put(p, "ann", { address = { city = "oslo" } }))
  t.allowed(put(p, "ann", { address = { city = "rome" } }, 7))
  t.equal(p:kv_get("/d/oslo/ann"), nil)
  t.equal(p:kv_get("/d/rome/ann"), "/s/ann")
  p:advance(6)
  t.equal(p:kv_get("/d/rome/ann"), nil)
end)

test("every group is one segment", function(t)
  local p, longest = index(t, { by = "f" }), ("x"):rep(256)
  local names = { ["a/b%"] = "a%2Fb%25", [7] = "7", [1.5] = "1.5", [false] = "false", [""] = "", [longest] = longest,
    [longest .. "x"] = "%sha256-" .. hash.sha256(longest .. "x") }
  for value, name in pairs(names) do
    t.allowed(put(p, "k", { f = value }))
    t.equal(p:kv_get("/d/" .. name .. "/k"), "/s/k", name)
  end
end)

test("a missing field has no entry, and a malformed value is rejected", function(t)
  local p = index(t, { by = "f" })
  for _, value in ipairs{ {}, { f = json.null }, json.null, 5 } do
    local decision = put(p, "k", value)
    t.allowed(decision)
    t.equal(decision.added, {})
  end
  t.denied(put(p, "k", { f = { 1 } }), "invalid_argument", "f must be a string")
  t.denied(p:write{ rpc = "put", key = "/s/k", value = "{" }, "invalid_argument", "not JSON")
end)

test("a unique value has one holder, and a transaction can swap two", function(t)
  local p = index(t, { kind = "unique", by = "f", ignore_case = true })
  t.allowed(put(p, "1", { f = "a" }))
  t.denied(put(p, "2", { f = "A" }), "failed_precondition", "this f is in use")
  t.allowed(put(p, "2", { f = "b" }))
  local function both(first, second)
    return p:write{ rpc = "txn", ops = {
      { kind = "put", key = "/s/1", value = json.encode{ f = first } },
      { kind = "put", key = "/s/2", value = json.encode{ f = second } },
    } }
  end
  t.allowed(both("b", "a"))
  t.denied(both("c", "c"), "failed_precondition")
end)

test("a unique field takes no new value until it is ready", function(t)
  local p = index(t, { kind = "unique", by = "f" }, { derived = "building", kv = { ["/s/1"] = '{"f": "a"}' } })
  t.denied(put(p, "2", { f = "a" }), "failed_precondition", "not ready")
  t.allowed(put(p, "1", { f = "a", other = 1 }))
  t.allowed(delete(p, "1"))
end)

test("a build removes wrong entries and reports duplicates, which keep their value in use", function(t)
  local stored = { ["/s/1"] = '{"f": "a"}', ["/s/2"] = '{"f": "a"}', ["/s/3"] = "{", ["/d/b/1"] = "/s/1", ["/d/a/2"] = "" }
  local p = index(t, { kind = "unique", by = "f" }, { kv = stored })
  t.equal(p:job("build").findings,
    { { key = "/s/2", text = "this f is in use" }, { key = "/s/3", text = "the value is not JSON: expected a key at byte 2" } })
  t.equal(p:kv_get("/d/b/1"), nil)
  t.equal(p:kv_get("/d/a/2"), "/s/2")
  t.allowed(delete(p, "1"))
  t.denied(put(p, "4", { f = "a" }), "failed_precondition")
end)

test("a rebuild takes longer steps where nothing differs", function(t)
  local stored = {}
  for n = 1, 1000 do stored["/s/" .. n] = '{"f": "a"}' end
  local p = index(t, { by = "f" }, { kv = stored })
  t.equal(p:job("build").steps >= 10, true)
  p:kv_delete("/d/a/700")
  p:kv_put("/d/b/300", "/s/300")
  t.equal(p:job("build").steps <= 6, true)
  t.equal({ p:kv_get("/d/a/700"), (p:kv_get("/d/b/300")) }, { "/s/700" })
end)

test("a sum follows its group, and has no key at 0", function(t)
  local p = index(t, { kind = "sum", by = "team", sum = "cores" })
  t.allowed(put(p, "1", { team = "a", cores = 2 }))
  t.allowed(put(p, "2", { team = "b", cores = 3 }))
  t.allowed(put(p, "1", { team = "b", cores = 4 }))
  t.denied(put(p, "3", { team = "b", cores = 0.5 }), "invalid_argument", "cores must be an integer")
  t.equal(p:kv_get("/d/a"), nil)
  t.equal(p:kv_get("/d/b"), "7")
end)

test("a total is rebuilt in several steps", function(t)
  local stored = { ["/d/a"] = "wrong", ["/d/%position"] = "/s/a/5" }
  for n = 1, 120 do stored["/s/a/" .. n], stored["/d/" .. n] = "2", "1" end
  local p = index(t, { kind = "sum", by_segment = 1 }, { kv = stored })
  t.equal(p:job("build").steps, 3)
  t.equal(p:kv_get("/d/a"), "240")
  t.falsy(p:kv_get("/d/99") or p:kv_get("/d/%position"))
end)

test("the hook leaves the keys from the position on to the job", function(t)
  local p = index(t, { kind = "count" }, { kv = { ["/d/%position"] = "/s/b" } })
  for _, name in ipairs{ "a", "b", "c" } do t.allowed(put(p, name, 0)) end
  t.equal(p:kv_get("/d/total"), "1")
end)

test("an index can be the source of another one", function(t)
  local counts = { name = "index", id = "counts", config = { kind = "count", source = "/d/", prefix = "/n/", by_segment = 1 } }
  local p = index(t, { by = "f" }, { with = { counts }, kv = { ["/s/1"] = '{"f": "a"}' } })
  t.allowed(p:job("build"))
  t.allowed(put(p, "2", { f = "a" }))
  t.equal(p:kv_get("/n/a"), "2")
  p:kv_delete("/n/a")
  t.allowed(p:job("counts/build"))
  t.equal(p:kv_get("/n/a"), "2")
end)

test("a delete of the whole source has no limit", function(t)
  local stored = {}
  for n = 1, 1001 do stored["/s/" .. n], stored["/d/" .. n .. "/" .. n] = "", "/s/" .. n end
  local p = index(t, { by_segment = 1 }, { kv = stored })
  t.allowed(p:write{ rpc = "delete_range", key = "/s/", range_end = "/s0" })
  t.equal(p:kv_get("/d/7/7"), nil)
end)

test("a delete of the whole source keeps the position of a rebuild, and a smaller one the other keys", function(t)
  local p = index(t, { kind = "count" }, { kv = { ["/d/%position"] = "/s/x" } })
  for _, name in ipairs{ "a", "b", "c" } do t.allowed(put(p, name, 0)) end
  t.allowed(p:write{ rpc = "delete_range", key = "/s/", range_end = "/s/b" })
  t.allowed(p:write{ rpc = "delete_range", key = "/s/c", range_end = "\0" })
  t.equal(p:kv_get("/d/total"), "1")
  t.allowed(p:write{ rpc = "delete_range", key = "/s/", range_end = "\0" })
  t.equal(p:kv_get("/d/total"), nil)
  t.equal(p:kv_get("/d/%position"), "/s/x")
end)

test("mistakes in the configuration", function(t)
  t.raises(function() index(t, {}) end, "needs by or by_segment")
  t.raises(function() index(t, { by = "f", by_segment = 1 }) end, "not both")
  t.raises(function() index(t, { by = "f", sum = "n" }) end, "sum needs kind")
  t.contains(t.load_error{ config = { source = "/s/", prefix = "/s/d/", by = "f" } }, "overlaps")
end)
