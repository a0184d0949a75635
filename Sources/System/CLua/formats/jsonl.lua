-- One JSON object on each line, for ClickHouse, VictoriaLogs and Vector.
local formats = require("moonraft.formats")

local function encode(records)
  local lines = formats.lines(records, function(record) return formats.document(record, "timestamp") end)
  return lines, { ["Content-Type"] = "application/x-ndjson" }
end

-- Older releases of ClickHouse respond with 500 to a row that does not fit the table. It would block all later ones.
local function judge(response)
  if response.status == 500 and response.body:find("(at row ", 1, true) then return "rejected" end
end

return function() return { encode = encode, judge = judge } end
