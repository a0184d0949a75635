-- An approval that can be used once
--
-- A put below /releases/ needs an approval: the key /approvals/releases/NAME with the same value. The put deletes the
-- approval, although its author needs no permission for that.
--
-- Use: moonctl plugin apply approval.lua, and give only the approvers permission to write below /approvals/.
-- Limits: a release can be deleted, or expire, without an approval. An approver who may also write releases can approve
-- their own.

declare { writes = { "/approvals/" } }

rule.mutate("/releases/", function(change)
  if not change.new then return end
  local approval = kv.get("/approvals" .. change.key)
  if not approval or approval.value ~= change.new.value then
    return false, "this value has no approval", "failed_precondition"
  end
  kv.delete(approval.key)
end)
