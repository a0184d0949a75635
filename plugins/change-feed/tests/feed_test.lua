-- What a receiver gets for each change.
local URL = "http://127.0.0.1:9000/changes"

local function feed(t, config, more)
  local options = { config = config or { url = URL } }
  for name, value in pairs(more or {}) do options[name] = value end
  return t.plugin(options)
end

local function put(key, value, revision)
  return {
    type = "put", id = revision .. ".0", revision = revision, key = key, value = value, reason = "client",
    source = "c1/a1", version = 1, create_revision = revision, lease = 0, mod_revision = revision,
  }
end

local function delete(key, revision, reason)
  return {
    type = "delete", id = revision .. ".0", revision = revision, key = key, reason = reason, source = "c1/a1",
    mod_revision = revision,
  }
end

local function events(p, name)
  local result = {}
  for i, line in ipairs(p:sink(name or "webhook")) do result[i] = json.decode(line) end
  return result
end

test("a put and a delete become CloudEvents", function(t)
  local p = feed(t)
  t.truthy(p:on_event{ put("/config/a", "1", 7), delete("/config/a", 8, "lease_expired") }.ok)
  local sent = events(p)
  t.equal(#sent, 2)
  t.equal(sent[1].specversion, "1.0")
  t.equal(sent[1].id, "7.0")
  t.equal(sent[1].source, "moonraft/c1")
  t.equal(sent[1].type, "moonraft.put")
  t.equal(sent[1].subject, "/config/a")
  t.equal(sent[1].datacontenttype, "application/json")
  t.equal(sent[1].data.key, "/config/a")
  t.equal(sent[1].data.value, "1")
  t.equal(sent[1].data.revision, 7)
  t.equal(sent[2].type, "moonraft.delete")
  t.equal(sent[2].data.reason, "lease_expired")
  t.equal(sent[2].data.value, nil)
end)

test("bytes that are no text are sent as base64", function(t)
  local p = feed(t)
  p:on_event{ put("/config/\255", "a\0\254", 7) }
  local event = events(p)[1]
  t.equal(base64.decode(event.data.key_b64), "/config/\255")
  t.equal(base64.decode(event.data.value_b64), "a\0\254")
  t.equal(event.subject, nil)
end)

test("a key that CloudEvents does not allow as a string is no subject", function(t)
  for ending, is_allowed in pairs{ ["\0"] = false, ["\n"] = false, ["\127"] = false, ["\u{9F}"] = false, ["\u{FDD0}"] = false,
                                   ["\u{1FFFF}"] = false, [" \u{A0}\u{1F319}"] = true } do
    local p, key = feed(t), "/config/" .. ending
    p:on_event{ put(key, "a", 7) }
    local event = events(p)[1]
    t.equal({ event.data.key, event.subject }, { key, is_allowed and key or nil })
  end
end)

test("values can stay at home", function(t)
  local p = feed(t, { url = URL, values = false })
  p:on_event{ put("/config/a", "hidden", 7) }
  t.falsy(p:sink("webhook")[1]:find("hidden", 1, true))
end)

test("a change of a secret is sent without its value", function(t)
  local p = feed(t, nil, { secret_prefixes = { "/secrets/" } })
  t.truthy(p:on_event{ put("/secrets/a", "hidden", 7), put("/config/a", "1", 8) }.ok)
  local sent = events(p)
  t.equal(sent[1].data.key, "/secrets/a")
  t.equal(sent[1].data.value, nil)
  t.equal(sent[2].data.value, "1")
end)

test("the data can be sent without an envelope", function(t)
  local p = feed(t, { url = URL, format = "json" })
  p:on_event{ put("/config/a", "1", 7) }
  t.equal(json.decode((p:encode("webhook")))[1].key, "/config/a")
end)

test("syslog gets the same data after its header", function(t)
  local p = feed(t, { syslog = "udp://127.0.0.1" })
  p:on_event{ put("/config/a", "1", 7) }
  local message = p:sink("syslog")[1]
  t.matches(message, "^<134>1 %d+%-%d+%-%d+T[%d:.]+Z %S+ moonraft %d+ change%-feed %- {")
  t.equal(json.decode(message:match("{.*")).key, "/config/a")
end)

test("missing changes are reported, other events are not", function(t)
  local p = feed(t)
  p:on_event{
    { type = "gap", id = "3.0", revision = 3, fields = { from = 3, to = 9, reason = "compacted" }, source = "c1/a1" },
    { type = "leader", id = "2.1", fields = { member = "a1", term = 2 }, source = "c1/a1" },
  }
  local sent = events(p)
  t.equal(#sent, 1)
  t.equal(sent[1].data.to, 9)
end)

test("a batch that cannot be queued comes again", function(t)
  local p = feed(t)
  p:fail_sink("webhook", "too many lines wait for the receiver")
  local d = p:on_event{ put("/config/a", "1", 7) }
  t.falsy(d.ok)
  t.contains(d.error, "too many lines")
end)

test("errors in the configuration are found at the start", function(t)
  t.contains(t.load_error{ config = {} }, "set url, syslog or both")
  t.contains(t.load_error{ config = { url = "ftp://x" } }, "http://")
  t.contains(t.load_error{ config = { url = "http://user:pass@x/" } }, "Authorization")
  t.contains(t.load_error{ config = { syslog = "127.0.0.1" } }, "udp://HOST")
  t.contains(t.load_error{ config = { url = URL, secret = "short" } }, "secret")
end)
