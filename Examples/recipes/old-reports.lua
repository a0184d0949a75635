-- A nightly clean-up
--
-- At three in the morning, the leader deletes the values below /reports/ whose `created` is more than 30 days ago.
--
-- Use: moonctl plugin apply old-reports.lua. A binding can set another schedule in [plugin.timers.clean].
-- Limits: a report stays unless it is JSON with an RFC 3339 time in that field.

declare { writes = { "/reports/" }, timers = { clean = { cron = "0 3 * * *", zone = "Europe/Berlin" } } }

local function clean(run)
  local reports, more = kv.range{ key = run.cursor or "/reports/", range_end = "/reports0" }
  for _, pair in ipairs(reports) do
    local report = json.decode(pair.value)
    local created = type(report) == "table" and type(report.created) == "string" and time.parse(report.created)
    if created and created < run.time - 30 * 86400 then kv.delete(pair.key) end
  end
  if more then return reports[#reports].key .. "\0" end
end

return { timers = { clean = clean } }
