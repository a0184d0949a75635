-- A flag's percent rises by at most 25 at once. An alarm sets it to 0, and keeps it there.
declare { writes = { "/flags/" } }

rule.validate("/flags/", function(change)
  if not change.new then return end
  local percent = type(change.new.json) == "table" and change.new.json.percent
  if type(percent) ~= "number" or percent < 0 or percent > 100 then
    return false, "a flag is JSON with a percent from 0 to 100"
  end
  local before = change.old and type(change.old.json) == "table" and tonumber(change.old.json.percent) or 0
  if percent > before + 25 then return false, "percent may rise by at most 25" end
  if percent > before and kv.get("/alarms/" .. change.key:sub(#"/flags/" + 1)) then
    return false, "percent may not rise during an alarm"
  end
end)

rule.mutate("/alarms/", function(change)
  if change.old then return end
  local flag = kv.get("/flags/" .. change.key:sub(#"/alarms/" + 1))
  if not flag then return end
  local fields = json.decode(flag.value)
  if type(fields) ~= "table" then fields = {} end
  fields.percent = 0
  kv.put(flag.key, json.encode(fields), { lease = flag.lease })
end)
