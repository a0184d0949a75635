-- A decision by OPA
--
-- Asks an Open Policy Agent about each request, so that one Rego policy can govern several systems. It sends the caller and
-- the keys, but no values, so most decisions come from the cache. A policy that is missing or undefined denies access.
--
-- Use: opa run --server --addr 127.0.0.1:8181 opa.rego, and then moonctl plugin apply opa.lua --bindings opa.toml
-- Limits: JSON has no binary strings, so a key that is not UTF-8 makes the hook fail. OPA is not asked about an expiry.

declare { providers = { "opa" } }

return { authz = function(req, id)
  local ops = json.array()
  for i, op in req:ops() do ops[i] = { key = op.key, range_end = op.range_end, write = op.write } end
  local input = { user = id.user, roles = id.roles, rpc = req.rpc, ops = ops }
  local decision = provider.post("opa", "/v1/data/moonraft/allow", json.encode{ input = input })
  return decision ~= nil and decision.result == true, "OPA denies it"
end }
