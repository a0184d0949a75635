-- Every value must be a JSON object that names its owner.
local M = {}

function M.admit_validate(req)
  for _, op in req:ops() do
    if op.kind == "put" then
      local object = json.decode(op.value)
      if type(object) ~= "table" or type(object.owner) ~= "string" then return false, "the value needs an owner" end
    end
  end
end

return M
