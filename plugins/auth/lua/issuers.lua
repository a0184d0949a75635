-- Turns a JSON web token into a user with roles.
local mapping = require("auth.mapping")

local issuers

local M = {}

local function unless_any(value) return value ~= "*" and value or nil end

local function discover(issuer)
  return jwt.discover{
    issuer = issuer.issuer, discovery_url = issuer.discovery_url, ca = issuer.ca, token_file = issuer.token_file,
    refresh = issuer.refresh, keys_max_age = issuer.keys_max_age, algorithms = issuer.algorithms,
  }
end

function M.init(configured)
  issuers = configured
  for i, issuer in ipairs(issuers) do
    local source = issuer.keys or issuer.secret
    if source and not (issuer.issuer and issuer.audience) then -- one key often signs the tokens of many services
      return false, ('jwt[%d] needs issuer and audience; "*" accepts any'):format(i)
    end
    if source then
      issuer.keys = jwt.keys(source, { algorithms = issuer.algorithms, keys_max_age = issuer.keys_max_age })
    elseif issuer.issuer then
      issuer.keys = discover(issuer)
      issuer.audience = issuer.audience or "moonraft"
    else
      return false, ("jwt[%d] needs issuer, keys or secret"):format(i)
    end
    issuer.checks = { issuer = unless_any(issuer.issuer), audience = unless_any(issuer.audience), leeway = issuer.leeway }
    if issuer.group_roles or issuer.user_roles then
      issuer.groups, issuer.users = mapping.new(issuer.group_roles), mapping.new(issuer.user_roles)
    end
    issuer.roles_claim = issuer.roles_claim or { issuer.groups and "groups" or "roles" }
    -- Bindings of earlier versions keep their meaning.
    issuer.checks_email = issuer.user_claim[1] == "email" and (issuer.groups or not source)
    issuer.splits = not issuer.groups or issuer.roles_claim[1] == "scope" or issuer.roles_claim[1] == "scp"
  end
  return true
end

local function claim(claims, path)
  for _, name in ipairs(path) do claims = type(claims) == "table" and claims[name] or nil end
  return claims
end

-- The claim is null, an array, or one string. Spaces separate scopes, but are part of the name of a group.
local function names_in(claims, issuer, prefix)
  local value, names = claim(claims, issuer.roles_claim), {}
  local function add(name) names[#names + 1] = type(name) == "string" and prefix .. name or nil end
  if type(value) == "string" then value:gsub(issuer.splits and "%S+" or ".+", add) end
  for _, name in ipairs(type(value) == "table" and value or {}) do add(name) end
  return names
end

local function identify(token, issuer)
  local claims, reason = jwt.verify(token, issuer.keys, issuer.checks)
  if not claims then return nil, reason end
  local user = claim(claims, issuer.user_claim)
  if type(user) ~= "string" or user == "" then return nil, "the claim of the user is missing" end
  if issuer.checks_email and tostring(claims.email_verified) == "false" then return nil, "the email is not verified" end
  local found = { user = issuer.user_prefix .. user, expires = claims.exp + issuer.leeway }
  -- This holds also without users in the cluster, where rules may name root.
  if found.user == "root" then return nil, "a token cannot be root by its name; map another name to that role" end
  if issuer.groups then
    found.roles = mapping.roles({ [issuer.groups] = names_in(claims, issuer, ""), [issuer.users] = { user } })
    found.external = true
  else
    found.roles, found.unprivileged = {}, true
    for _, role in ipairs(names_in(claims, issuer, issuer.role_prefix)) do
      -- Rules could not tell it from the cluster's role.
      if role ~= "root" then found.roles[#found.roles + 1] = role end
    end
  end
  return found
end

function M.identify(token, peer)
  local reasons = {}
  for i, issuer in ipairs(issuers) do
    local found, reason = identify(token, issuer)
    if found then return found end
    reasons[i] = reason
  end
  for i, reason in ipairs(reasons) do
    log.info("token not accepted", { issuer = issuers[i].issuer or i, reason = reason, peer = peer.address })
  end
end

return M
