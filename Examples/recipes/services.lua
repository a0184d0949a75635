-- A number within limits
--
-- Values below /services/ are JSON with a host and a port from 1 to 65535. Deletes and leases are allowed.
--
-- Use: moonctl plugin apply services.lua

local check = json.schema{
  type = "object",
  required = { "host", "port" },
  properties = { host = { type = "string" }, port = { type = "integer", minimum = 1, maximum = 65535 } },
}

rule.validate("/services/", function(change)
  local problem = change.new and check(change.new.value)
  if problem then return false, problem end
end)
