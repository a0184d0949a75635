-- The same policy as `policy`, as a rule.
rule.validate("/services/", function(change)
  if not change.new then return end
  local service = change.new.json
  if type(service) ~= "table" then return false, "not a JSON object" end
  if service.owner ~= change.key:match("^/services/([^/]+)/") then return false, "the owner is not the team of the key" end
  if type(service.replicas) ~= "number" or service.replicas > 50 then return false, "too many replicas" end
  if type(service.image) ~= "string" or service.image:sub(1, 21) ~= "registry.example.org/" then return false, "a foreign image" end
  for _, port in ipairs(service.ports or {}) do
    if port.port < 1024 then return false, "a privileged port" end
  end
end)
