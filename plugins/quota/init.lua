-- Limits the keys and bytes below prefixes. The limits are checked in the same step as the write.
local M, rules, code = {}, {}, nil

function M.init(conf)
  rules, code = conf.rules, conf.code
  for number, rule in ipairs(rules) do
    hook.check_prefix(("rules[%d].prefix"):format(number), rule.prefix, "put")
    if not rule.keys and not rule.bytes then return false, ("rule %d sets neither keys nor bytes"):format(number) end
  end
end

-- The prefix whose keys are counted, or nil for a key that is in no directory.
local function counted(rule, key)
  if not rule.each then return rule.prefix end
  local slash = key:find("/", #rule.prefix + 1, true)
  return slash and key:sub(1, slash)
end

-- The key, if the client only deletes a single one.
local function only_deleted_key(req)
  local key
  for _, op in req:ops() do
    if op.write and not op.author then
      if key or op.kind == "put" or op.range_end then return nil end
      key = op.key
    end
  end
  return key
end

local function require_limit(req, op, limit, text)
  -- Another plugin can add a put to the release of a lock. A full quota must not keep that lock held.
  local key = op.author and only_deleted_key(req)
  if key then limit = { any = { limit, { key = key, lease = 0, result = "!=" } } } end
  limit.text, limit.code = text, code
  req:require(limit)
end

function M.admit_validate(req)
  for _, op in req:ops() do
    if op.kind == "put" then
      if op.author and req.rpc == "lease_revoke" then return end
      for _, rule in ipairs(rules) do
        local prefix = op:within(rule.prefix) and counted(rule, op.key)
        if prefix and rule.keys then
          require_limit(req, op, { prefix = prefix, max_keys = rule.keys },
            ("at most %d keys below %q"):format(rule.keys, prefix))
        end
        if prefix and rule.bytes then
          require_limit(req, op, { prefix = prefix, max_bytes = rule.bytes },
            ("at most %d bytes below %q"):format(rule.bytes, prefix))
        end
      end
    end
  end
end

return M
