-- Locks need a short lease
--
-- Keys below /locks/ need a lease of at most 60 seconds, so a lock does not outlive its holder for long. Temporary keys
-- disappear by themselves within a day. This is a hook, because only a condition checks a lease atomically with the write.
--
-- Use: moonctl plugin apply leased.lua. A binding can set other prefixes in `config.longest`.
-- Limits: a client can renew its lease for as long as it runs.

declare { config = { longest = {
  type = "map", values = { type = "duration" }, default = { ["/locks/"] = "60s", ["/tmp/"] = "24h" },
  help = "prefix = longest lease",
} } }

local M, longest = {}, nil

function M.init(conf) longest = conf.longest end

function M.admit_validate(req)
  for _, op in req:ops() do
    for prefix, seconds in pairs(longest) do
      if op.kind == "put" and op:within(prefix) then
        local whole = seconds // 1 | 0 -- A duration can have a fraction, a lease cannot.
        req:require{ prefix = prefix, max_ttl = whole,
          text = ("keys below %s need a lease of at most %d seconds"):format(prefix, whole) }
      end
    end
  end
end

return M
