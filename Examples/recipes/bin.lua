-- A bin for expired keys
--
-- When the lease of a key below /sessions/ expires, its last value moves to /bin/sessions/… for a day, in the same revision.
-- A key that a client deletes or revokes is gone at once.
--
-- Use: moonctl plugin apply bin.lua, and let only those read /bin/ who may read all sessions.
-- Limits: a plugin can miss an expiry, which `moonctl plugin status` then shows. `moonctl plugin run bin/recover` fetches
-- the keys from an earlier revision, or reports that this revision has been compacted.

declare { writes = { "/bin/" }, jobs = { recover = { repairs = "each" } } }

local function keep(key, value) kv.put("/bin" .. key, value, { ttl = 86400 }) end

rule.mutate("/sessions/", function(change)
  -- A revocation has the same cause, but a client as its author.
  if change.cause == "lease" and change.author.source == "member" then keep(change.key, change.old.value) end
end)

local function recover(run)
  local missed = run.missed
  local page, more = kv.range{ key = run.cursor or "/sessions/", range_end = "/sessions0", revision = missed.revision - 1 }
  for _, pair in ipairs(page) do
    if pair.lease ~= 0 and pair.lease == missed.lease then
      local kept = kv.get("/bin" .. pair.key)
      if not kept or kept.mod_revision < missed.revision then keep(pair.key, pair.value) end
    end
  end
  if more then return page[#page].key .. "\0" end
end

return { jobs = { recover = recover } }
