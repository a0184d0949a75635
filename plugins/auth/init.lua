-- Authenticates callers (authn), and decides which keys they may read and write (authz).
--
-- Rules are additive: an operation is allowed if a rule for the caller grants it and its whole range is below that
-- rule's prefix. A deny rule overrides every grant if the range overlaps its prefix.
local identity = require("auth.identity")

local EFFECT = {
  ["read"] = { read = "grant" },
  ["write"] = { write = "grant" },
  ["readwrite"] = { read = "grant", write = "grant" },
  ["deny"] = { read = "deny", write = "deny" },
  ["deny-write"] = { write = "deny" },
}

-- Represents calls without keys. They count as reading and writing every key, so a caller who is limited to a prefix
-- can neither compact history nor revoke a lease whose keys are unknown.
--
-- Using a lease affects its keys: revoking deletes them, renewing keeps them, and attaching another key prevents others
-- from revoking the lease. So each of these requires permission to write every key on the lease. The node presents
-- those keys as operations.
local EVERYTHING = {
  write = true,
  prev_kv = true,
  touches = function() return true end,
  within = function(_, prefix) return prefix == "" end,
}

local rules
local open_calls = {}
local base -- what is allowed if no rule matches, to named and to anonymous callers

-- Why the rules deny "read" or "write" access to the keys of an operation; nil if they allow it.
local function objection(op, access, mine, granted)
  for _, rule in ipairs(mine) do
    local effect = EFFECT[rule.access][access]
    if effect == "deny" and op:touches(rule.prefix) then return ("a rule denies %q"):format(rule.prefix) end
    granted = granted or effect == "grant" and op:within(rule.prefix)
  end
  return not granted and "no rule grants this " .. access or nil
end

-- Whether the rules allow an operation; if not, also why.
local function judge(op, mine, granted)
  local why = op.write and objection(op, "write", mine, granted)
  if not why and (not op.write or op.prev_kv) then -- the previous value comes back to the caller
    why = objection(op, "read", mine, granted)
  end
  return not why, why
end

-- Rules compare whole names. With a pattern among them, a deny rule would silently deny nothing.
local function pattern_in(rule)
  for _, list in ipairs{ "users", "roles" } do
    for _, name in ipairs(rule[list] or {}) do
      if name:find("*", 1, true) and not (list == "users" and name == "*") then return list, name end
    end
  end
end

local function report_mistakes(name, rule)
  hook.check_prefix(name .. ".prefix", rule.prefix, rule.access:find("^deny") ~= nil)
  if (rule.users or rule.roles) and #(rule.users or {}) + #(rule.roles or {}) == 0 then
    hook.mistake(name .. (rule.users and ".users" or ".roles"), "it names nobody; leave it out to match every caller")
  end
end

local function maps_roles(conf)
  for _, issuer in ipairs(conf.jwt) do
    if issuer.group_roles or issuer.user_roles then return true end
  end
  return conf.spiffe_roles ~= nil
end

local M = { authn = identity.authn }

function M.init(conf)
  rules = conf.rules
  local prefixes = {}
  for i, rule in ipairs(rules) do
    prefixes[i] = rule.prefix
    report_mistakes(("rules[%d]"):format(i), rule)
    local list, name = pattern_in(rule)
    if list then return false, ('rules[%d].%s: %q can never match: the only pattern is "*" in users'):format(i, list, name) end
  end
  base = { named = conf.default == "allow", anonymous = conf.anonymous == "allow" }
  for _, call in ipairs(conf.open_calls) do open_calls[call] = true end
  if #rules == 0 and base.named and base.anonymous then hook.skip("authz") end
  if base.named and not base.anonymous and maps_roles(conf) then hook.cluster_roles() end
  hook.pure("authz")
  hook.lease_prefixes(prefixes)
  return identity.init(conf)
end

function M.authz(req, id)
  local user = id.user
  local granted = base[user and "named" or "anonymous"]
  -- A binding with prefixes sees a snapshot as a read of them.
  local open = (#req == 0 or req.rpc == "snapshot") and (open_calls[req.rpc] or req.lease_keys == 0)
  if open and (user or granted) then return true end
  local mine = {}
  for _, rule in ipairs(rules) do
    if id:matches(rule.users, rule.roles) then mine[#mine + 1] = rule end
  end
  if #req == 0 or req.lease_keys then -- first: a lease may have a thousand keys
    local ok, why = judge(EVERYTHING, mine, granted)
    if ok then return true end
    if open then return false, req.rpc .. " needs a caller who has logged in" end
    if #req == 0 then return false, ("%s: %s needs a rule for all keys"):format(why, req.rpc) end
  end
  for _, op in req:ops() do
    local ok, why = judge(op, mine, granted)
    if not ok then return false, ("%s: %s by %s"):format(why, op.kind, user or "an anonymous caller") end
  end
  return true
end

return M
