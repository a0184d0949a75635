-- The author inside the value
--
-- Every JSON object below /docs/ gets the field `updated-by` with the user who last put the key, also with `ignore_value`.
-- For an anonymous caller, the field is removed. All other bytes stay as the client sent them.
--
-- Use: moonctl plugin apply stamp.lua
-- Limits:
-- * A value that begins with { and cannot be stamped is rejected, because a client could hide a false name in it, for
--   example with a duplicate field. That includes {{ template }}, so choose a prefix that holds only JSON.
-- * Trust only the top-level field with exactly this name, and only in a UTF-8 value. A client can still write any name
--   into `Updated-By`, an inner object, an array, or a text in another encoding. Go's encoding/json, for example, ignores
--   the case of a name. For proof, use the audit file of who-changed.toml.
-- * The stored value differs from the client's, so a transaction must compare `mod_revision` instead of the value. Do not
--   use this for Kubernetes, where it turns each update without changes into a write.

local function begins_like_object(value)
  return value:find("{", 1, true) and not value:sub(1, 1000):find("^[%s\xef\xbb\xbf]*[^%s\xef\xbb\xbf{]")
end

rule.mutate("/docs/", function(change)
  if not change.new then return end
  local text, problem = json.set(change.new.value, "updated-by", change.author.user)
  if text then
    change.new.value = text
  elseif begins_like_object(change.new.value) then
    return false, "no author can be added to this value: " .. problem
  end
end)
