-- What each bundled format makes of the responses of its receiver, for a batch of three changes.
--
-- A row has the status, the body, and one verdict for all records or one for each. Without a verdict, the status decides.
local RESPONSES = {}

local function hec(code, stop) return { code = code, ["invalid-event-number"] = stop } end
RESPONSES.splunk = {
  { 200, hec(0) }, { 200, hec(24) }, { 200, hec(25) }, { 200, hec(17), "retry" }, { 200, "a login page", "retry" },
  { 403, hec(1) }, { 401, hec(2) }, { 401, hec(3) }, { 403, hec(4) }, { 400, hec(5) }, { 400, hec(7, 1) }, { 500, hec(8) },
  { 503, hec(9) }, { 503, hec(18) }, { 503, hec(19) }, { 503, hec(20) }, { 503, hec(23) }, { 429, hec(26) }, { 429, hec(27) },
  { 400, hec(10), "retry" }, { 400, hec(11), "retry" }, { 400, hec(14), "retry" }, { 400, hec(16), "retry" },
  { 400, hec(21), "retry" }, { 400, hec(22), "retry" }, { 404, hec(404) }, { 413, "<html>" },
  { 400, hec(6, 0) }, { 400, hec(6, 3) }, { 400, hec(6, 1), "accepted rejected retry" }, { 400, hec(12, 1), "accepted rejected retry" },
  { 400, hec(13, 2), "accepted accepted rejected" }, { 400, hec(15, 2), "accepted accepted rejected" },
  { 503, hec(9, 1) }, { 503, hec(9, 2), "accepted retry retry" },
}

local function partial(count) return { partialSuccess = { rejectedLogRecords = count, errorMessage = "why" } } end
RESPONSES.otlp = {
  { 200, "" }, { 200, "{}" }, { 200, partial() }, { 200, partial("0") },
  { 200, partial("1"), "abandoned" }, { 200, partial(2), "abandoned" }, { 200, partial("3"), "rejected" },
  { 400, { code = 3 } }, { 401, { code = 16 } }, { 403, { code = 7 } }, { 404, { code = 12 } }, { 500, { code = 13 }, "rejected" },
  { 429, { code = 8 } }, { 502, "" }, { 503, { code = 14 } }, { 504, "" },
}

local function bulk(status, type, failure_store)
  local second = { status = status, error = type and { type = type }, failure_store = failure_store }
  local items = { { create = { status = 201 } }, { create = second }, { create = { status = 201 } } }
  return '{"errors":' .. tostring(status >= 300) .. ',"items":' .. json.encode(items) .. "}"
end
RESPONSES.elasticsearch = {
  { 200, bulk(201), "accepted" }, { 200, bulk(409, "version_conflict_engine_exception"), "accepted" },
  { 200, bulk(201, nil, "used"), "accepted abandoned accepted" },
  { 200, bulk(400, "document_parsing_exception", "not_enabled"), "accepted rejected accepted" },
  { 200, bulk(400, "document_parsing_exception", "failed"), "accepted rejected accepted" },
  { 200, bulk(500, "fail_processor_exception"), "accepted rejected accepted" },
  { 200, bulk(403, "security_exception"), "accepted retry accepted" },
  { 200, bulk(404, "index_not_found_exception"), "accepted retry accepted" },
  { 200, bulk(429, "es_rejected_execution_exception"), "accepted retry accepted" },
  { 200, bulk(500, "exception"), "accepted retry accepted" },
  { 200, bulk(503, "unavailable_shards_exception"), "accepted retry accepted" },
  { 200, { errors = true }, "retry" }, { 200, "a login page", "retry" }, { 401, "" }, { 413, "" }, { 429, "" },
}

local function too_old(limit)
  return "entry for stream '{}' has timestamp too old: 2023-11-01T00:00:00Z, oldest acceptable timestamp is: " .. limit
end
local TOO_LONG = "Max entry size '500' bytes exceeded for stream '{}' while adding an entry with length '1200' bytes"
local TOO_NEW = "entry for stream '{}' has timestamp too new: 2023-11-14T22:13:20Z"
RESPONSES.loki = {
  { 204, "" }, { 260, "blocked", "retry" }, { 401, "no org id" }, { 429, "Ingestion rate limit exceeded" }, { 500, "" },
  { 400, too_old("2023-11-15T00:00:00+01:00") .. "\n", "abandoned" }, { 400, too_old("2023-11-14T00:00:00Z") },
  { 400, "1 errors like: " .. TOO_LONG .. "\n", "accepted abandoned accepted" },
  { 400, TOO_LONG .. "; " .. TOO_NEW, "retry abandoned retry" }, { 400, TOO_NEW }, { 400, "error at least one label pair is required" },
}

RESPONSES.jsonl = {
  { 200, "" }, { 400, "Code: 27. DB::Exception: Cannot parse input: (at row 1)" }, { 403, "Code: 516" }, { 404, "Code: 60" },
  { 500, "Code: 27. DB::Exception: Cannot parse input: (at row 1)", "rejected" },
  { 500, "Code: 469. DB::Exception: Constraint `c` for table t is violated at row 2", "rejected" },
  { 500, "Code: 252. DB::Exception: Too many parts" }, { 500, "Error delivering contents to sink" },
  { 200, "Code: 27. DB::Exception: Cannot parse input: (at row 1)", "rejected" },
  { 200, "Code: 252. DB::Exception: Too many parts", "retry" },
}

RESPONSES.fluentd = {
  { 200, "" }, { 204, "" }, { 400, "400 Bad Request" }, { 413, "Too large" }, { 500, "buffer space has too many data" },
  { 500, "a 1200bytes record is larger than buffer chunk limit size", "rejected" },
}

for format, rows in pairs(RESPONSES) do
  test(format .. " follows the rules of its receiver", function(t)
    local p = t.plugin{ now = time.parse("2023-11-14T22:13:20Z"), config = { url = "http://127.0.0.1/", format = format } }
    for i, value in ipairs{ "a", ("b"):rep(1000), "c" } do
      p:on_event{ { type = "put", id = i .. ".0", revision = i, key = "/" .. i, value = value } }
    end
    for _, row in ipairs(rows) do
      local status, body, expected = row[1], type(row[2]) == "table" and json.encode(row[2]) or row[2], row[3] or ""
      if expected:find("^%a+$") then expected = expected:rep(3, " ") end
      local verdicts = p:judge("webhook", { status = status, body = body })
      t.equal({ status, body, table.concat(verdicts or {}, " ") }, { status, body, expected })
    end
  end)
end
