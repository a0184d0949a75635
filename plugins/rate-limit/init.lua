-- Limits the writes of each user per wall-clock second, across all members.
local M, most, members = {}, nil, nil

function M.init(conf) most, members = conf.writes_per_second, conf.members end

function M.admit_validate(req, id)
  if not req.write then return end -- A transaction that only reads.
  if not limit.take((id.user or ""):sub(1, 200), most, members) then
    return false, ("more than %d writes in a second"):format(most), "resource_exhausted"
  end
end

return M
