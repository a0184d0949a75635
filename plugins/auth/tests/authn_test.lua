-- Credentials become users with roles. An invalid credential is rejected or passed on, never accepted.
local ALICE = "$2b$04$abcdefghijklmnopqrstuujydOTSfIH/d5oUHpsygqV5X9xJLQc6e" -- "correct horse"

local function auth(t, config, now)
  for _, source in ipairs(config.jwt or {}) do
    source.issuer, source.audience = source.issuer or "*", source.audience or "*"
  end
  return t.plugin{ config = config, now = now }
end

test("a static token is known by its hash, in either case", function(t)
  local digest = hash.sha256("ci-token-0123456789abcdef")
  local p = auth(t, { tokens = { { user = "ci", roles = { "deploy" }, sha256 = digest:upper() } } })
  local found = p:authn({ token = "ci-token-0123456789abcdef" })
  t.equal(found.verdict, "identity")
  t.equal(found.user, "ci")
  t.equal(found.roles, { "deploy" })
  t.equal(p:authn({ token = "ci-token-0123456789abcdeg" }).verdict, "pass")
  t.equal(p:authn({ token = digest }).verdict, "pass", "the hash itself is no token")
end)

test("a token may stand in the configuration as a secret", function(t)
  local p = auth(t, { tokens = { { user = "ci", secret = "0123456789abcdef" } } })
  t.equal(p:authn({ token = "0123456789abcdef" }).user, "ci")
  t.equal(p:authn({ user = "token", password = "0123456789abcdef" }).user, "ci")
end)

test("a token is rejected from its expiry on", function(t)
  local p = auth(t, {
    tokens = { { user = "ci", secret = "0123456789abcdef", expires = "2023-11-14T22:13:30Z" } },
  })
  t.equal(p:authn({ token = "0123456789abcdef" }).expires, 1700000010)
  p:advance(10)
  local late = p:authn({ token = "0123456789abcdef" })
  t.equal(late.verdict, "deny")
  t.contains(late.text, "the token of ci has expired")
end)

test("passwords are checked against bcrypt hashes", function(t)
  local p = auth(t, { users = { alice = { bcrypt = ALICE, roles = { "dev" } } } })
  local found = p:authn({ user = "alice", password = "correct horse" })
  t.equal(found.verdict, "identity")
  t.equal(found.roles, { "dev" })
  t.equal(p:authn({ user = "alice", password = "correct hors" }).verdict, "deny")
  t.equal(p:authn({ user = "alice", password = "" }).verdict, "deny")
  t.equal(p:authn({ user = "bob", password = "correct horse" }).verdict, "pass")
  t.equal(p:authn({ user = "", password = "" }).verdict, "pass")
end)

test("a login holds while its user has the same password, with the roles of the new configuration", function(t)
  local login = auth(t, { users = { alice = { bcrypt = ALICE } } }):authn({ user = "alice", password = "correct horse" })
  local function again(users) return auth(t, { users = users }):authn({ user = "alice", session = login.session }) end
  t.equal(again({ alice = { bcrypt = ALICE, roles = { "ops" } } }).roles, { "ops" })
  t.equal(again({ alice = { bcrypt = ALICE:sub(1, -3) .. "AA" } }).verdict, "deny")
  t.equal(again({ bob = { bcrypt = ALICE } }).verdict, "deny")
end)

test("without users of its own it leaves passwords to others", function(t)
  t.equal(auth(t, {}):authn({ user = "alice", password = "x" }).verdict, "pass")
end)

test("signed tokens of every kind of key", function(t)
  local kinds = { "RS256", "PS256", "ES256", "ES384", "EdDSA" }
  local keys = {}
  for i, alg in ipairs(kinds) do keys[i] = { kid = alg, alg = alg } end
  local p = auth(t, { jwt = { { keys = t.keyset(keys) } } })
  for _, alg in ipairs(kinds) do
    local token = t.jwt{ kid = alg, alg = alg, claims = { sub = "alice", exp = 1700000600, roles = { "dev" } } }
    local found = p:authn({ token = token })
    t.equal(found.user, "alice", alg)
    t.equal(found.roles, { "dev" }, alg)
    t.equal(found.expires, 1700000660, alg)
  end
end)

test("either name of Ed25519 in the list allows both", function(t)
  local path = t.keyset{ { kid = "e", alg = "Ed25519" } }
  for listed, alg in pairs{ Ed25519 = "EdDSA", EdDSA = "Ed25519" } do
    local token = t.jwt{ kid = "e", alg = alg, claims = { sub = "alice", exp = 1700000600 } }
    t.equal(auth(t, { jwt = { { keys = path, algorithms = { listed } } } }):authn({ token = token }).user, "alice")
  end
end)

test("HS tokens need their algorithm listed", function(t)
  local path = t.keyset{ { kid = "h", alg = "HS256" } }
  local token = t.jwt{ kid = "h", alg = "HS256", claims = { sub = "alice", exp = 1700000600 } }
  t.equal(auth(t, { jwt = { { keys = path, algorithms = { "HS256" } } } }):authn({ token = token }).user, "alice")
  t.contains(t.load_error{ config = { jwt = { { keys = path, issuer = "*", audience = "*" } } } }, "HS")
end)

test("a shared secret proves only tokens that it signed, for its issuer and with its algorithm", function(t)
  local secret = "a shared key of at least 32 bytes!!"
  local p = auth(t, { jwt = {
    { secret = secret, algorithms = { "HS256" }, issuer = "hs" },
    { keys = t.keyset{ { kid = "a", alg = "RS256" } }, issuer = "rs" },
  } })
  local function encode(bytes) return (base64.encode(bytes, "url"):gsub("=", "")) end
  local function try(alg, issuer, key)
    local signed = encode(json.encode{ alg = alg }) .. "." .. encode(json.encode{ sub = "a", iss = issuer, exp = 1700000600 })
    local signature = hash.hmac_sha256(key, signed):gsub("..", function(hex) return string.char(tonumber(hex, 16)) end)
    return p:authn({ token = signed .. "." .. encode(signature) }).verdict
  end
  t.equal(try("HS256", "hs", secret), "identity")
  t.equal(try("HS256", "hs", "another key of at least 32 bytes...."), "pass")
  t.equal(try("HS256", "rs", secret), "pass")
  t.equal(try("XS256", "hs", secret), "pass")
end)

test("a token of another issuer, audience or time is passed on", function(t)
  local path = t.keyset{ { kid = "a", alg = "ES256" } }
  local p = auth(t, { jwt = { { keys = path, issuer = "https://id", audience = "moonraft" } } })
  local function try(changes)
    local claims = { sub = "alice", exp = 1700000600, iss = "https://id", aud = "moonraft" }
    for name, value in pairs(changes) do claims[name] = value end
    return p:authn({ token = t.jwt{ kid = "a", alg = "ES256", claims = claims } }).verdict
  end
  t.equal(try({}), "identity")
  t.equal(try({ aud = { "other", "moonraft" } }), "identity")
  t.equal(try({ iss = "https://evil" }), "pass")
  t.equal(try({ aud = "other" }), "pass")
  t.equal(try({ exp = 1699999000 }), "pass")
  t.equal(try({ nbf = 1700000500 }), "pass")
  t.equal(try({ sub = json.null }), "pass")
  t.equal(try({ sub = { "alice" } }), "pass")
  t.equal(try({ sub = "" }), "pass")
end)

test("a token without an end is not accepted", function(t)
  local p = auth(t, { jwt = { { keys = t.keyset{ { kid = "a", alg = "ES256" } } } } })
  t.equal(p:authn({ token = t.jwt{ kid = "a", alg = "ES256", claims = { sub = "alice" } } }).verdict, "pass")
end)

test("a changed token is not accepted", function(t)
  local p = auth(t, { jwt = { { keys = t.keyset{ { kid = "a", alg = "ES256" } } } } })
  local claims = { sub = "alice", exp = 1700000600 }
  local token = t.jwt{ kid = "a", alg = "ES256", claims = claims }
  local header, _, signature = token:match("^([^.]+)%.([^.]+)%.([^.]+)$")
  claims.sub = "root"
  local changed = base64.encode(json.encode(claims), "url")
  for _, bad in ipairs{ header .. "." .. changed .. "." .. signature, "a.b.c", ".." } do
    t.equal(p:authn({ token = bad }).verdict, "pass", bad)
  end
end)

test("claims are found by path; users and roles of an issuer get its prefix", function(t)
  local p = auth(t, {
    jwt = { {
      keys = t.keyset{ { kid = "a", alg = "EdDSA" } },
      user_claim = { "email" }, roles_claim = { "realm", "roles" }, user_prefix = "sso:", role_prefix = "sso-",
    } },
  })
  local token = t.jwt{
    kid = "a", alg = "EdDSA", claims = { email = "root", exp = 1700000600, realm = { roles = { "root", 7 } } },
  }
  local found = p:authn({ token = token })
  t.equal(found.user, "sso:root")
  t.equal(found.roles, { "sso-root", "sso-7" })
end)

test("roles may be one text with spaces between", function(t)
  local p = auth(t, { jwt = { { keys = t.keyset{ { kid = "a", alg = "ES384" } }, roles_claim = { "scope" } } } })
  local token = t.jwt{ kid = "a", alg = "ES384", claims = { sub = "a", exp = 1700000600, scope = "kv:read kv:write" } }
  t.equal(p:authn({ token = token }).roles, { "kv:read", "kv:write" })
end)

test("a second issuer is asked when the first does not know the token", function(t)
  local old = t.keyset{ { kid = "old", alg = "ES256" } }
  local new = t.keyset{ { kid = "new", alg = "ES256" } }
  local p = auth(t, { jwt = { { keys = old, user_prefix = "old:" }, { keys = new, user_prefix = "new:" } } })
  local token = t.jwt{ kid = "new", alg = "ES256", claims = { sub = "alice", exp = 1700000600 } }
  t.equal(p:authn({ token = token }).user, "new:alice")
end)

test("what cannot work does not load", function(t)
  t.contains(t.load_error{ config = { tokens = { { user = "a" } } } }, "sha256 or secret")
  t.contains(t.load_error{ config = { tokens = { { user = "a", sha256 = "abc" } } } }, "sha256")
  t.contains(t.load_error{ config = { tokens = { { user = "a", secret = "short" } } } }, "16 bytes")
  t.contains(t.load_error{
    config = { tokens = { { user = "a", secret = "0123456789abcdef", expires = "soon" } } },
  }, "RFC 3339")
  t.contains(t.load_error{ config = { users = { alice = { bcrypt = "secret" } } } }, "bcrypt")
  t.contains(t.load_error{ config = { jwt = { {} } } }, "keys or secret")
  t.contains(t.load_error{ config = { rules = { { prefix = "/", access = "all" } } } }, "access")
end)

test("a source of tokens without an issuer or an audience does not load", function(t)
  local keys, secret = t.keyset{ { kid = "a", alg = "ES256" } }, ("k"):rep(32)
  for _, source in ipairs{
    { keys = keys }, { keys = keys, issuer = "https://id" }, { keys = keys, audience = "moonraft" },
    { secret = secret, algorithms = { "HS256" }, issuer = "https://id" },
  } do
    t.contains(t.load_error{ config = { jwt = { source } } }, "needs issuer and audience")
  end
end)

test("a token is not root by its name, but a static token can be", function(t)
  local p = auth(t, {
    jwt = { { keys = t.keyset{ { kid = "a", alg = "ES256" } } } }, tokens = { { user = "root", secret = "0123456789abcdef" } },
  })
  local function token(name) return t.jwt{ kid = "a", alg = "ES256", claims = { sub = name, exp = 1700000600 } } end
  t.equal(p:authn({ token = token("root") }).verdict, "pass")
  t.equal(p:authn({ user = "token", password = token("root") }).verdict, "pass")
  t.equal(p:authn({ token = token("chief") }).unprivileged, true)
  local static = p:authn({ token = "0123456789abcdef" })
  t.equal(static.user, "root")
  t.falsy(static.unprivileged)
end)

test("a token with mapped roles is not root by its name either", function(t)
  local keys = t.keyset{ { kid = "a", alg = "ES256" } }
  local p = auth(t, { jwt = {
    { keys = keys, audience = "plain", group_roles = { ops = { "root" } } },
    { keys = keys, audience = "prefixed", group_roles = { ops = { "root" } }, user_prefix = "sso:" },
  } })
  local function token(aud) return t.jwt{ kid = "a", alg = "ES256", claims = { sub = "root", aud = aud, exp = 1700000600 } } end
  t.equal(p:authn({ token = token("plain") }).verdict, "pass")
  t.equal(p:authn({ token = token("prefixed") }).user, "sso:root")
end)

test("a claim does not give the role root", function(t)
  local p = auth(t, { jwt = { { keys = t.keyset{ { kid = "a", alg = "ES256" } } } } })
  local claims = { sub = "ann", roles = { "root", "shop" }, exp = 1700000600 }
  t.equal(p:authn({ token = t.jwt{ kid = "a", alg = "ES256", claims = claims } }).roles, { "shop" })
end)

test("keys must not expire between two refreshes", function(t)
  t.contains(t.load_error{ config = { jwt = { { issuer = "https://id", keys_max_age = "9m" } } } }, "at least twice")
  auth(t, { jwt = { { issuer = "https://id", keys_max_age = "10m" } } })
end)

test("secrets reach no log", function(t)
  local p = auth(t, {
    users = { alice = { bcrypt = ALICE } }, jwt = { { keys = t.keyset{ { kid = "a", alg = "ES256" } } } },
  })
  p:authn({ user = "alice", password = "hunter2hunter2" })
  p:authn({ token = "hunter2hunter2" })
  for _, line in ipairs(p:logs()) do t.falsy(json.encode(line):find("hunter2", 1, true)) end
end)

test("groups and users map to roles of the cluster, in the forms that providers send", function(t)
  local p = auth(t, { jwt = { {
    keys = t.keyset{ { kid = "a", alg = "ES256" } },
    group_roles = { ops = { "root" }, ["shop-*"] = { "shop" } }, user_roles = { bob = { "shop", "audit" } },
  } } })
  local function roles(user, groups)
    local claims = { sub = user, groups = groups, exp = 1700000600, nbf = json.null }
    local found = p:authn({ token = t.jwt{ kid = "a", alg = "ES256", claims = claims } })
    t.equal(found.external, true)
    return table.concat(found.roles, " ")
  end
  local many = { "ops" }
  for i = 2, 500 do many[i] = "shop-" .. i end
  t.equal(roles("ann", many), "root shop")
  t.equal(roles("ann", "ops"), "root")
  t.equal(roles("ann", "former ops"), "")
  t.equal(roles("ann", { "root", "bob", 7 }), "")
  t.equal(roles("ops", nil), "")
  t.equal(roles("bob", json.null), "audit shop")
end)

test("a token as the password keeps its user and its expiry", function(t)
  local p = auth(t, { jwt = { { keys = t.keyset{ { kid = "a", alg = "ES256" } } } } })
  local token = t.jwt{ kid = "a", alg = "ES256", claims = { sub = "ann", exp = 1700000600 } }
  local found = p:authn({ user = "root", password = token })
  t.equal({ found.user, found.expires }, { "ann", 1700000660 })
end)

test("only listed SPIFFE ids are known", function(t)
  local p = auth(t, { spiffe_roles = { ["spiffe://a.org/shop/*"] = { "shop" } } })
  t.equal(p:authn({ spiffe_id = "spiffe://a.org/shop/api" }).roles, { "shop" })
  t.equal(p:authn({ spiffe_id = "spiffe://a.org/shopping" }).verdict, "pass")
end)

test("keys are never discovered without TLS, nor used as shared secrets", function(t)
  t.contains(t.load_error{ config = { jwt = { { issuer = "http://id.example.com" } } } }, "https")
  t.contains(t.load_error{ config = { jwt = { { issuer = "https://id", algorithms = { "HS256" } } } } }, "HS")
end)

-- Returns a function from claims to the result of authn, and the plugin.
local function provider(t, source, rules)
  source.keys = t.keyset{ { kid = "a", alg = "ES256" } }
  local p = auth(t, { jwt = { source }, rules = rules })
  return function(claims)
    claims.sub, claims.exp = claims.sub or "ann", 1700000600
    return p:authn({ token = t.jwt{ kid = "a", alg = "ES256", claims = claims } })
  end, p
end

test("groups can be an object, numbers, or objects with a value", function(t)
  local zitadel = "urn:zitadel:iam:org:project:roles"
  local login = provider(t, { roles_claim = { zitadel }, group_roles = { shop = { "shop" }, ["7"] = { "shop" }, ops = { "root" } } })
  for _, groups in ipairs{
    { shop = { ["2001"] = "acme.example.com" } }, { shop = true, ops = false }, { shop = {}, ops = json.null }, { 7 }, 7,
    { { value = "shop", display = "ops" } },
  } do
    t.equal(login{ [zitadel] = groups }.roles, { "shop" }, json.encode(groups))
  end
end)

test("a separator splits one string of groups", function(t)
  local login = provider(t, { roles_separator = ",", group_roles = { ["a b"] = { "shop" }, c = { "audit" }, a = { "root" } } })
  t.equal(login{ groups = "a b, c,, " }.roles, { "audit", "shop" })
end)

test("the user can be a number", function(t)
  local login = provider(t, {})
  t.equal(login{ sub = 4711 }.user, "4711")
  t.equal(login{ sub = 47.11 }.verdict, "pass")
end)

test("a user with 547 teams gets its roles", function(t)
  local teams = { "shop" }
  for i = 2, 547 do teams[i] = ("acme-corporation:team-platform-%04d"):format(i) end
  t.equal(provider(t, { group_roles = { shop = { "shop" } } }){ groups = teams }.roles, { "shop" })
  t.equal(provider(t, { roles_claim = { "groups" } }){ groups = teams }.roles, teams)
end)

test("groups that cannot be read are logged, and never escape a deny rule", function(t)
  local unreadable = {
    ["is only available from the provider"] = { _claim_names = { groups = "src1" } },
    ["has an item that is not a name"] = { groups = { { id = "guests" } } },
  }
  for reason, claims in pairs(unreadable) do
    local login, p = provider(t, { group_roles = { guests = { "guest" } }, user_roles = { ann = { "shop" } } })
    t.equal(login(claims).roles, { "shop" })
    t.contains(json.encode(p:logs()), "the claim groups " .. reason)
    login, p = provider(t, { group_roles = { guests = { "guest" } } }, { { prefix = "/", access = "deny", roles = { "guest" } } })
    t.equal(login(claims).verdict, "pass")
    t.contains(json.encode(p:logs()), "the claim groups " .. reason)
    t.equal(login{}.verdict, "identity")
  end
end)

test("a token without a role is logged with the claim that was read", function(t)
  local login, p = provider(t, { group_roles = { shop = { "shop" } } })
  login{ groups = { "shop" } }
  t.equal(p:logs(), {})
  login{ roles = { "shop" } }
  t.contains(json.encode(p:logs()), "token has no role")
end)

test("a pattern that can never match does not load", function(t)
  local function jwt(map, name) return { jwt = { { issuer = "https://id", [map] = { [name] = { "shop" } } } } } end
  for _, config in ipairs{
    jwt("user_roles", "system:serviceaccount:*:backup"), jwt("group_roles", "*-admins"), jwt("group_roles", "shop/**"),
    jwt("group_roles", ""), { spiffe_roles = { ["a.org/shop/*"] = { "shop" } } }, { spiffe_roles = { spiffe = { "shop" } } },
    { rules = { { prefix = "/", access = "deny", users = { "ci-*" } } } },
    { rules = { { prefix = "/", access = "deny", roles = { "*" } } } },
  } do
    t.contains(t.load_error{ config = config }, "can never match")
  end
  t.equal(auth(t, { spiffe_roles = { ["*"] = { "shop" } } }):authn({ spiffe_id = "spiffe://a.org/b" }).roles, { "shop" })
end)

test("the claims of a token are passed on to other hooks", function(t)
  local claims = { amr = { "pwd", "mfa" }, org = { id = 7, parent = json.null } }
  t.equal(provider(t, {})(claims).claims, claims)
end)
