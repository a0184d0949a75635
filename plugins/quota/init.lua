-- Limits the keys and bytes below prefixes. The limits are checked in the same step as the write.
local M, rules, code = {}, {}, nil

function M.init(conf)
  rules, code = conf.rules, conf.code
  for number, rule in ipairs(rules) do
    if not rule.keys and not rule.bytes then return false, ("rule %d sets neither keys nor bytes"):format(number) end
  end
end

-- The prefix whose keys are counted, or nil for a key that is in no directory.
local function counted(rule, key)
  if not rule.each then return rule.prefix end
  local slash = key:find("/", #rule.prefix + 1, true)
  return slash and key:sub(1, slash)
end

function M.admit_validate(req)
  for _, op in req:ops() do
    if op.kind == "put" then
      for _, rule in ipairs(rules) do
        local prefix = op:within(rule.prefix) and counted(rule, op.key)
        if prefix and rule.keys then
          req:require{ prefix = prefix, max_keys = rule.keys, code = code,
            text = ("at most %d keys below %q"):format(rule.keys, prefix) }
        end
        if prefix and rule.bytes then
          req:require{ prefix = prefix, max_bytes = rule.bytes, code = code,
            text = ("at most %d bytes below %q"):format(rule.bytes, prefix) }
        end
      end
    end
  end
end

return M
