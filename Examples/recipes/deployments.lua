-- A rule on YAML values
--
-- Values below /deployments/ are YAML. Every document names an image from the company's registry, with a version or a
-- digest, and asks for 1 to 20 replicas. Deletes and leases are allowed.
--
-- Use: moonctl plugin apply deployments.lua

local pinned = regex.compile([[^registry\.example\.com/[a-z0-9/_-]+(:\d+\.\d+\.\d+|@sha256:[0-9a-f]{64})$]])

local function check(document)
  if type(document) ~= "table" then return "expected a mapping" end
  local image, replicas = document.image, document.replicas
  if type(image) ~= "string" or not pinned:test(image) then
    return "image must come from registry.example.com, with a version or a digest"
  end
  if math.type(replicas) ~= "integer" or replicas < 1 or replicas > 20 then return "replicas must be from 1 to 20" end
end

rule.validate("/deployments/", function(change)
  if not change.new then return end
  local documents, problem = yaml.decode_all(change.new.value)
  if not documents then return false, "the value is not YAML: " .. problem end
  if #documents == 0 then return false, "the value has no document" end
  for i, document in ipairs(documents) do
    problem = check(document)
    if problem then return false, "document " .. i .. ": " .. problem end
  end
end)
