-- Groups from a userinfo endpoint
--
-- Some identity providers leave the groups out of their tokens. This plugin verifies an access token, and asks the userinfo
-- endpoint for the groups with that token. Each group becomes a role with the prefix `sso:`, so the group `shop` has the
-- permissions of the cluster's role `sso:shop`.
--
-- Use: moonctl plugin apply userinfo.lua --bindings userinfo.toml. Send the token with `etcdctl --user "token:$TOKEN"` or
-- `moonctl --auth-jwt-token "$TOKEN"`.
-- Limits:
-- * The caller keeps its roles for as long as the response is cached.
-- * The token must be a JWT that was issued with the scope `openid` and the provider's scope for groups, and its claim `aud`
--   must contain the `audience`. Access tokens often have a different audience from ID tokens. django-allauth, for example,
--   sets one only if the login names a URL as its `resource`.

declare {
  capabilities = { "jwt", "network" },
  providers = { "userinfo" },
  priority = 90, -- before the plugin auth
  config = { issuer = { type = "string", required = true }, audience = { type = "string", required = true } },
}

local M, keys, checks = {}, nil, nil

function M.init(conf) keys, checks = jwt.discover{ issuer = conf.issuer }, conf end

function M.authn(cred)
  local token = cred.token or cred.password -- etcdctl can send a token only as the password.
  local claims = token and jwt.verify(token, keys, checks)
  if not claims then return end -- Another plugin may know this credential.
  local groups = claims.groups
  if not groups then
    local info = provider.get("userinfo", "", { bearer = token })
    if not info or info.sub ~= claims.sub then return false, "the identity provider rejects the token" end
    groups = info.groups or {}
  end
  if type(groups) == "string" then groups = { groups } end -- Some providers send a single group like this.
  local roles = {}
  for i, group in ipairs(groups) do roles[i] = "sso:" .. group end
  return { user = "sso:" .. claims.sub, roles = roles, claims = claims, expires = claims.exp, external = true, bearer = true }
end

return M
