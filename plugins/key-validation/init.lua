-- Rejects writes whose keys or values violate the rules of their prefix. All rules that a write touches apply.
local deletes, expressions = require("key-validation.deletes"), require("key-validation.expressions")

local INVALID, CONFLICT = "invalid_argument", "failed_precondition"
-- The conditions of a request have little room, so a longer value is compared by its revision.
local MAX_COMPARED_BYTES = 256

local rules
local exempt_roles -- nil if there are none
local override_lock -- nil if there is none
local caller -- of the request that is being checked
local counts_deletes -- whether a rule limits how many keys one request deletes

-- A key, formatted for an error message.
local function show(key)
  if #key > 80 then key = key:sub(1, 77) .. "..." end
  return '"' .. key:gsub("[^ -~]", "?") .. '"'
end

-- The same for a delete. Clients write the range of all keys as two zero bytes.
local function show_deleted(op)
  return op.key == "\0" and op.range_end == "\0" and "all keys" or show(op.key)
end

local function depth(key) return select(2, key:gsub("[^/]+", "")) end

-- Whether the rule's `keys` match the op's key, or the first key of its range.
local function selects(rule, op)
  local key, length = op.key, #rule.prefix
  return key:sub(1, length) == rule.prefix and rule.keys_regex:test(key:sub(length + 1))
end

local function is_known(op)
  for _, rule in ipairs(rules) do
    if rule.keys and op:touches(rule.prefix) and selects(rule, op) then return true end
  end
  return false
end

-- Only the users of the cluster own leases, so other callers cannot be told from each other.
local function is_own(lease_id)
  local owner = (lease.get(lease_id) or {}).owner
  if owner then return owner == caller.user end
  return caller.source ~= "core"
end

-- A key without a lease does not count, because it could be forgotten.
local function is_overridden()
  if not override_lock then return false end
  for _, pair in ipairs((kv.range{ prefix = override_lock .. "/", keys_only = true })) do
    if pair.lease ~= 0 and is_own(pair.lease) then return true end
  end
  return false
end

local function explain(rule, problem)
  if rule.hint then problem = problem .. ": " .. rule.hint end
  return override_lock and ("%s (to do this on purpose, hold the lock %s)"):format(problem, override_lock) or problem
end

local function reject(req, rule, problem, code)
  if not is_overridden() then return false, explain(rule, problem), code end
  req:warn("overridden: " .. problem)
  req:annotate("overridden", problem)
  return true
end

local function check_compared(req, op)
  -- A revocation cannot have compares, and only does what the lease's expiry would do.
  if req.rpc == "lease_revoke" then return nil end
  if op.range_end then return ("the delete of %s is a range delete"):format(show_deleted(op)), CONFLICT end
  local key = op.key
  for _, other in req:ops() do
    if other.kind == "compare" and other.key == key then return nil end
  end
  return ("key %s is changed without a transaction that compares it"):format(show(key)), CONFLICT
end

local function require_same_value(rule, op)
  if op.ignore_value or is_overridden() then return end
  local key, value = op.key, op.value
  local same = { key = key, value = value }
  if #value > MAX_COMPARED_BYTES then
    local present = kv.get(key)
    same = { key = key, mod_revision = present and present.value == value and present.mod_revision or 0 }
  end
  op:require{
    any = { { key = key, exists = false }, { key = key, value = "" }, same },
    text = explain(rule, ("key %s already has another value"):format(show(key))),
  }
end

-- Reads only the fields that it needs, because the node caches the decision by them (hook.pure).
local function check_key(rule, op)
  if op:exceeds(rule.max_key_bytes) then
    return ("key %s is too long: %d bytes, at most %d"):format(show(op.key), #op.key, rule.max_key_bytes)
  end
  if rule.known_keys and not is_known(op) then return ("key %s is unknown"):format(show(op.key)) end
  if not rule.max_depth and not rule.patterns then return nil end
  local key = op.key
  if rule.max_depth and depth(key) > rule.max_depth then
    return ("key %s is too deep: %d parts, at most %d"):format(show(key), depth(key), rule.max_depth)
  end
  if not rule.patterns then return nil end
  for _, pattern in ipairs(rule.patterns) do
    if key:find(pattern) then return nil end
  end
  return ("key %s does not match the names allowed below %s"):format(show(key), show(rule.prefix))
end

local function check_value(rule, op)
  if op:exceeds(nil, rule.max_value_bytes) then
    return ("value of %s is too large: %d bytes, at most %d"):format(show(op.key), op.value_size, rule.max_value_bytes)
  end
  local problem = rule.shape and rule.shape(op.value) or rule.schema and rule.check_schema(op.value)
  if problem then return ("value of %s: %s"):format(show(op.key), problem) end
  problem = rule.check_text and rule.check_text(op.value)
  if problem then return ("value of %s %s"):format(show(op.key), problem) end
end

-- A permanent key that is attached to a lease is deleted when the lease ends. So it counts as a deleted key, together
-- with the lease's other keys. Keys that are created with a lease are exempt, because they were always temporary.
local function check_lease(rule, op, req, hit)
  local most = rule.max_delete_keys
  if not most or op.lease == 0 and not op.ttl then return end
  local present = kv.range{ key = op.key, keys_only = true }[1]
  if not present or present.lease ~= 0 then return end
  hit[rule] = (hit[rule] or 0) + 1
  if hit[rule] + (req.lease_keys or 0) > most then
    return ("key %s would go with its lease, and more than %d keys with it"):format(show(op.key), most), CONFLICT
  end
end

local function check_put(rule, op, req, hit)
  local problem = check_key(rule, op)
  if not problem and rule.has_value and not op.ignore_value then problem = check_value(rule, op) end
  if problem then return problem, INVALID end
  if rule.needs_lease and op.lease == 0 and not op.ignore_lease and not op.ttl then
    return ("key %s needs a lease"):format(show(op.key)), INVALID
  end
  if rule.fixed_value then require_same_value(rule, op) end
  if rule.protected == "write" then return ("key %s is protected"):format(show(op.key)), CONFLICT end
  if rule.protected == "delete" and (op.lease ~= 0 or op.ttl) then -- the expiry would delete it
    return ("key %s is protected from deletion and cannot have a lease"):format(show(op.key)), CONFLICT
  end
  if rule.write_once ~= "off" and not is_overridden() then
    -- It counts only if the put runs, so a transaction that finds the key takes its failure branch as usual.
    local text = explain(rule, ("key %s is written once and exists"):format(show(op.key)))
    op:require{ key = op.key, exists = false, text = text }
  end
  return check_lease(rule, op, req, hit)
end

local function check_delete(rule, op, req, hit)
  if rule.protected ~= "no" then
    return ("keys below %s are protected from deletion"):format(show(rule.prefix)), CONFLICT
  end
  -- The range of a large revocation only stands for the keys of its lease.
  if rule.delete_depth and op.range_end and req.rpc ~= "lease_revoke" and not deletes.stays_in_subtree(op, rule.delete_depth) then
    return ("the delete of %s reaches too far"):format(show_deleted(op)), CONFLICT
  end
  local most = rule.max_delete_keys
  if most then
    hit[rule] = (hit[rule] or 0) + kv.count{ key = op.key, range_end = op.range_end, limit = most + 1 }
    if hit[rule] > most then
      return ("the delete of %s hits more than %d keys"):format(show_deleted(op), most), CONFLICT
    end
  end
end

-- Compiles the rule's regular expressions and its schema. Returns a message if one is invalid.
local function compile(rule)
  local problem, warning
  if rule.keys then rule.keys_regex, problem = expressions.whole(rule.keys) end
  if problem then return "keys: " .. problem end
  if rule.value then rule.check_text, problem = expressions.checker(rule.value) end
  if problem then return "value: " .. problem end
  if rule.schema then rule.check_schema, problem, warning, rule.unchecked = json.schema(rule.schema) end
  if problem then return "schema: " .. problem end
  if warning then log.warn("a schema may have a mistake", { reason = warning }) end
  if rule.keys and (rule.protected ~= "no" or rule.max_delete_keys or rule.delete_depth) then
    return "keys: it misses most range deletes, so it cannot be used with protected, max_delete_keys or delete_depth"
  end
end

-- Reports what would load, and then not do what it says.
local function report_mistakes(name, rule)
  local guards_deletes = rule.protected == "delete" or rule.max_delete_keys or rule.delete_depth
  hook.check_prefix(name .. ".prefix", rule.prefix, guards_deletes and "delete_range" or true)
  for i, pattern in ipairs(rule.patterns or {}) do hook.check_pattern(("%s.patterns[%d]"):format(name, i), pattern) end
  if rule.unchecked then hook.mistake(name .. ".schema", rule.unchecked .. "; remove the keyword") end
  if rule.closed and not next(rule.fields or {}) then hook.mistake(name .. ".closed", "it has no effect without fields") end
  if rule.keys and rule.prefix ~= "" and rule.keys:gsub("^%^", ""):sub(1, #rule.prefix) == rule.prefix then
    hook.mistake(name .. ".keys", "it describes only what follows the prefix, so it must not repeat the prefix")
  end
end

local M = {}

function M.init(conf)
  rules, exempt_roles = conf.rules, #conf.exempt_roles > 0 and conf.exempt_roles or nil
  override_lock = conf.override_lock
  for i, rule in ipairs(rules) do
    local mistake = compile(rule)
    if mistake then return false, ("rules[%d].%s"):format(i, mistake) end
    report_mistakes(("rules[%d]"):format(i), rule)
    if rule.json or rule.fields then
      local ok, shape = pcall(json.shape, rule.fields or {}, rule.closed)
      if not ok then return false, ("rules[%d].fields: %s"):format(i, shape) end
      rule.shape = shape
    end
    rule.has_value = rule.shape or rule.schema or rule.value or rule.max_value_bytes
    rule.compares = { put = rule.compared == "write", delete_range = rule.compared ~= "no" }
    counts_deletes = counts_deletes or rule.max_delete_keys
  end
  if #rules == 0 then hook.skip("admit_validate") end
  hook.pure("admit_validate")
  return true
end

function M.admit_validate(req, id)
  if exempt_roles and id:matches(nil, exempt_roles) then return true end
  local hit = counts_deletes and {}
  caller = id
  for _, op in req:ops() do
    local kind = op.kind
    if kind == "put" or kind == "delete_range" then
      for i = 1, #rules do -- faster than ipairs, and every write comes here
        local rule = rules[i]
        if op:touches(rule.prefix) and (not rule.keys or selects(rule, op)) then
          local problem, code
          if kind == "put" then
            problem, code = check_put(rule, op, req, hit)
          else
            problem, code = check_delete(rule, op, req, hit)
          end
          if not problem and rule.compares[kind] then problem, code = check_compared(req, op) end
          if problem then return reject(req, rule, problem, code) end
        end
      end
    end
  end
  return true
end

return M
