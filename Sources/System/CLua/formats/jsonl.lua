-- One JSON object on each line, for ClickHouse, VictoriaLogs and Vector.
local formats = require("moonraft.formats")

-- ClickHouse responds with 500 to a row that violates a constraint, and in older releases to one that does not fit the table.
-- If it has already sent the status 200, an error is only in the body.
local function judge(response)
  local is_late_error = response.status < 300 and response.body:find("DB::Exception", 1, true)
  if (response.status == 500 or is_late_error) and response.body:find("at row %d") then return "rejected" end
  if is_late_error then return "retry" end
end

return function(options)
  local text = formats.options("jsonl", options)
  local function line(record) return formats.document(record, "timestamp", text(record)) end
  local function encode(records) return formats.lines(records, line), { ["Content-Type"] = "application/x-ndjson" } end
  return { encode = encode, judge = judge }
end
