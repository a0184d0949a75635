-- Writes one line of JSON for each stage of each request: to any of a file, standard output, a webhook and a syslog server.
--
-- `init` declares what to write. The node then writes the records itself, so no Lua runs for a request.
local formats = require("moonraft.formats")

local sinks = {}

local M = { audit = hook.records }

local function check_prefixes(key, prefixes)
  for i, prefix in ipairs(prefixes or {}) do hook.check_prefix(("%s[%d]"):format(key, i), prefix) end
end

local function report_mistakes(name, rule)
  check_prefixes(name .. ".prefixes", rule.prefixes)
  for _, user in ipairs(rule.users or {}) do
    if user:find("%*", 2) then hook.mistake(name .. ".users", ('%q can never match: the only pattern is "*"'):format(user)) end
  end
  local callers = (rule.users or rule.roles) and #(rule.users or {}) + #(rule.roles or {})
  if callers == 0 or rule.prefixes and #rule.prefixes == 0 or rule.rpcs and #rule.rpcs == 0 then
    hook.mistake(name, "an empty list matches no request; leave it out to match all")
  end
end

function M.init(conf)
  check_prefixes("key_hash", conf.key_hash)
  for i, rule in ipairs(conf.rules) do report_mistakes(("rules[%d]"):format(i), rule) end
  if conf.path ~= "" then
    sinks[#sinks + 1] = sink.open{
      path = conf.path, max_bytes = conf.max_bytes, max_age = conf.max_age, max_files = conf.max_files,
      sync = conf.sync, chain = conf.chain, chain_key = conf.chain_key, sign_key = conf.sign_key,
      checkpoint = conf.checkpoint, mode = conf.mode, group = conf.group,
    }
  end
  if conf.stdout then sinks[#sinks + 1] = sink.open{ stdout = true, chain = conf.chain, chain_key = conf.chain_key } end
  local function open(options, uses_tls)
    options.timeout, options.give_up, options.max_bytes = conf.timeout, conf.give_up, conf.max_waiting
    options.chain, options.chain_key = conf.chain, conf.chain_key
    if uses_tls then options.ca, options.certificate, options.key = conf.ca, conf.certificate, conf.key end
    sinks[#sinks + 1] = sink.open(options)
  end
  local function webhook()
    return { url = conf.url, secret = conf.secret, headers = conf.headers, format = formats.configured(conf), batch = conf.batch, gzip = conf.gzip }
  end
  -- The TLS settings are for the receivers that use TLS. If neither does, sink.open reports the mistake.
  local syslog_has_tls = conf.syslog and conf.syslog:find("^tls://")
  if conf.url and not syslog_has_tls then
    open(webhook(), true)
  elseif conf.url and not pcall(open, webhook(), true) then
    -- The URL is a secret, so only sink.open knows its scheme.
    open(webhook(), false)
  end
  if conf.syslog then
    open({ syslog = conf.syslog, facility = conf.facility, max_message = conf.max_message, framing = conf.framing }, syslog_has_tls or not conf.url)
  end
  if #sinks == 0 then return false, "set path, stdout, url or syslog" end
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
