-- /staged/KEY holds {"at": RFC 3339 time, "value": string}, and moves to /config/KEY at that time unless it is deleted.
declare { writes = { "/staged/", "/config/" }, timers = { publish = { every = "1s" } } }

local function target(key) return "/config/" .. key:sub(#"/staged/" + 1) end

local function due(staged)
  return type(staged) == "table" and type(staged.value) == "string" and type(staged.at) == "string" and time.parse(staged.at)
end

rule.validate("/staged/", function(change)
  if not change.new then return end
  if not due(change.new.json) then return false, "a staged write is JSON with a time in at and a string in value" end
  if not change.author:may_write(target(change.key)) then return false, "you may not write " .. target(change.key) end
end)

local function publish()
  for pair in kv.pairs{ prefix = "/staged/" } do
    local staged = json.decode(pair.value)
    local at = due(staged)
    if at and at <= time.now() then
      kv.put(target(pair.key), staged.value)
      kv.delete(pair.key)
    end
  end
end

return { timers = { publish = publish } }
