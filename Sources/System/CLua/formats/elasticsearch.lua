-- The bulk API of Elasticsearch and OpenSearch. The URL names the index or the data stream: /NAME/_bulk.
local formats = require("moonraft.formats")

local function judge_item(item)
  if item.failure_store == "used" then return "abandoned", "it is only in the failure store of the data stream" end
  -- With 409, an earlier attempt has stored the record.
  if item.status < 300 or item.status == 409 then return "accepted" end
  -- An ingest pipeline that refuses a record gives it the status 500.
  local is_unfit = item.status == 400 or item.status == 413 or item.error and item.error.type == "fail_processor_exception"
  return is_unfit and "rejected" or "retry", json.encode(item.error)
end

-- The status is 200 even if no record was stored.
local function judge(response)
  if response.status >= 300 then return nil end
  local is_flawless = response.body:sub(1, 64):find('"errors":false', 1, true)
  if is_flawless and not response.body:find('"failure_store"', 1, true) then return "accepted" end
  local items = formats.object(response).items
  if not items then return "retry", "not a response of the bulk API: " .. response.body end
  local verdicts, reasons = {}, {}
  for i, item in ipairs(items) do verdicts[i], reasons[i] = judge_item(item.create) end
  return verdicts, reasons
end

return function(options)
  local text = formats.options("elasticsearch", options)
  local function action(record)
    return '{"create":{"_id":"' .. record.id .. '"}}\n' .. formats.document(record, "@timestamp", text(record))
  end
  local function encode(records) return formats.lines(records, action), { ["Content-Type"] = "application/x-ndjson" } end
  return { encode = encode, judge = judge }
end
