-- Sends each change of a key to a webhook, a syslog server, or both.
--
-- `init` declares the destinations. The node then encodes and sends the changes itself, so no Lua runs for a change.
local formats = require("moonraft.formats")

local M = { on_event = hook.changes }

function M.init(conf)
  if not conf.url and not conf.syslog then return false, "set url, syslog or both" end
  if conf.old_values then hook.old_values() end
  local common = { timeout = conf.timeout, give_up = conf.give_up, ca = conf.ca, certificate = conf.certificate, key = conf.key }
  local function open(options)
    for name, value in pairs(common) do options[name] = value end
    sink.open(options):changes{ values = conf.values }
  end
  if conf.url then
    open{ url = conf.url, secret = conf.secret, headers = conf.headers, format = formats.configured(conf), batch = conf.batch, gzip = conf.gzip }
  end
  if conf.syslog then open{ syslog = conf.syslog, max_message = conf.max_message, framing = conf.framing } end
end

return M
