-- Writes one line of JSON for each stage of each request: to a file, a webhook, a syslog server, or several of them.
--
-- `init` declares what to write. The node then writes the records itself, so no Lua runs for a request.
local sinks = {}

local M = { audit = hook.records }

function M.init(conf)
  if conf.path ~= "" then
    sinks[#sinks + 1] = sink.open{
      path = conf.path, max_bytes = conf.max_bytes, max_age = conf.max_age, max_files = conf.max_files,
      sync = conf.sync, chain = conf.chain, chain_key = conf.chain_key, sign_key = conf.sign_key,
      checkpoint = conf.checkpoint,
    }
  end
  local remote = {
    timeout = conf.timeout, give_up = conf.give_up, max_bytes = conf.max_waiting, ca = conf.ca,
    certificate = conf.certificate, key = conf.key,
  }
  local function open(options)
    for name, value in pairs(remote) do options[name] = value end
    sinks[#sinks + 1] = sink.open(options)
  end
  if conf.url then
    open{ url = conf.url, secret = conf.secret, headers = conf.headers, format = conf.format, batch = conf.batch }
  end
  if conf.syslog then open{ syslog = conf.syslog, facility = conf.facility, max_message = conf.max_message } end
  if #sinks == 0 then return false, "set path, url or syslog" end
  for _, out in ipairs(sinks) do
    out:records{
      level = conf.level, rules = conf.rules, hash_key = conf.hash_key, key_hash = conf.key_hash,
      extra = next(conf.labels) and conf.labels or nil, max_bytes = conf.max_record,
    }
  end
  return true
end

function M.health()
  for _, out in ipairs(sinks) do
    local problem = out:problem()
    if problem then return false, "the last record was not written: " .. problem end
  end
  return true
end

return M
