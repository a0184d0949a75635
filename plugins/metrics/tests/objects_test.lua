local function scraped(t, keys, ...)
  local kv = {}
  for _, key in ipairs(keys) do kv[key] = "x" end
  local p = t.plugin{ kv = kv, config = { prefixes = { "/" }, name_groups = true, objects = { ... } } }
  t.truthy(p:metrics_collect().ok)
  return p
end

test("a prefix counts its keys in each group", function(t)
  local p = scraped(t, { "/s/a/m/1", "/s/a/m/2", "/s/a-b/m/1", "/s/c/config", "/s/note", "/t/d/m/1" },
    { kind = "member", path = "/s/*/m/" })
  t.equal(p:metric("objects", "member", "a"), 2)
  t.equal(p:metric("object_bytes", "member", "a"), 2 * #"/s/a/m/1x")
  t.equal(p:metric("objects", "member", "a-b"), 1)
  t.equal(p:metric("objects", "member", "c"), 0)
  t.equal(p:metric("objects", "member", "note"), nil)
  t.equal(p:metric("objects", "member", "d"), nil)
  t.equal(p:metric("objects_complete", "member"), 1)
end)

test("by default no part of a key becomes a label, and all groups count together", function(t)
  local keys = { ["/s/a/leader"] = "x", ["/s/b/leader"] = "x" }
  for i = 1, 300 do keys[("/s/%03d/m/1"):format(i)] = "x" end
  local p = t.plugin{ kv = keys, config = { prefixes = { "/" }, objects = {
    { kind = "member", path = "/s/*/m/" }, { kind = "leader", path = "/s/*/leader" } } } }
  t.truthy(p:metrics_collect().ok)
  t.equal(p:metric("objects", "member", ""), 300)
  t.equal(p:metric("objects", "member", "001"), nil)
  t.equal(p:metric("objects_complete", "member"), 1)
  t.equal(p:metric("objects", "leader", ""), 2)
  t.equal(p:metric("object_revision", "leader", "a"), nil)
end)

test("a last star counts each name once, whatever is below it", function(t)
  local p = scraped(t, { "/r/a", "/r/a-b/x", "/r/a/x", "/r/a/y/z", "/r/c" }, { kind = "router", path = "/r/*" })
  t.equal(p:metric("objects", "router", ""), 3)
end)

test("several stars make one label", function(t)
  local p = scraped(t, { "/z/org/a/www", "/z/org/a/mail", "/z/org/b/www" }, { kind = "record", path = "/z/*/*/" })
  t.equal(p:metric("objects", "record", "org/a"), 2)
  t.equal(p:metric("objects", "record", "org/b"), 1)
end)

test("a single key is present or absent, and its revision shows a change", function(t)
  local p = scraped(t, { "/s/a/leader", "/s/b/leaders" }, { kind = "leader", path = "/s/*/leader" })
  t.equal(p:metric("objects", "leader", "a"), 1)
  t.equal(p:metric("objects", "leader", "b"), 0)
  local before = p:metric("object_revision", "leader", "a")
  p:kv_put("/s/a/leader", "y")
  p:metrics_collect()
  t.truthy(p:metric("object_revision", "leader", "a") > before)
end)

test("a count that meets a limit says so", function(t)
  local function complete(count, path)
    local keys = {}
    for i = 1, count do keys[i] = ("/s/%04d/k"):format(i) end
    return scraped(t, keys, { kind = "k", path = path }):metric("objects_complete", "k")
  end
  t.equal(complete(200, "/s/*/"), 1)
  t.equal(complete(201, "/s/*/"), 0)
  t.equal(complete(201, "/s/*"), 1)
end)

test("a path that cannot work does not load", function(t)
  local function load(...) return t.load_error{ config = { prefixes = { "/" }, objects = { ... } } } end
  for _, path in ipairs{ "*/a", "/a*/", "/*a/", "/**" } do t.contains(load{ kind = "k", path = path }, "whole segment") end
  t.contains(load({ kind = "k", path = "/a" }, { kind = "k", path = "/b" }), "given twice")
end)
