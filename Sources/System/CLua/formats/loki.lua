-- Loki's /loki/api/v1/push. The options are labels.
--
-- Loki rejects an entry that is more than an hour behind the newest of its stream. So each member has its own stream, and so
-- has a test record. A replay can still be too late for that stream, or overtake the backlog. Such records go to a stream for
-- their hour, in which no entry can be too far behind.
local formats = require("moonraft.formats")

local function entry(record)
  return '["' .. record.microseconds .. '000",' .. json.encode(formats.document(record, "timestamp")) .. "]"
end

-- In microseconds. Loki names its limit in whole seconds, so this rounds up.
local function oldest_acceptable(text)
  local limit = time.parse(text:match("oldest acceptable timestamp is: ([%dTZ:+-]+)") or "")
  return limit and (limit + 1) * 1e6
end

-- Loki stores the valid entries of a request, and lists its errors. Its limits tell which entries are too old or too long.
local function judge_by_limits(body, records)
  local oldest, longest, others = 0, math.huge, "accepted"
  for problem in body:gmatch("[^;]+") do
    local age = problem:find("timestamp too old", 1, true) and oldest_acceptable(problem)
    local size = tonumber(problem:match("ax entry size '(%d+)' bytes exceeded") or "")
    oldest, longest = math.max(oldest, age or 0), size or longest
    if not (age or size) then others = "retry" end
  end
  local verdicts, is_explained = {}, false
  for i, record in ipairs(records) do
    local is_unfit = record.microseconds < oldest or #formats.document(record, "timestamp") > longest
    verdicts[i], is_explained = is_unfit and "abandoned" or others, is_explained or is_unfit
  end
  return is_explained and verdicts or nil
end

return function(options)
  local labels = json.encode(formats.merge({ service_name = "moonraft", plugin = plugin.id, member = plugin.member }, options)):sub(1, -2)
  -- In microseconds: the newest record that is known to be late, and the newest of the last request.
  local late, newest = 0, 0

  local function encode(records)
    local is_test = #records == 1 and records[1].json:sub(1, 14) == '{"type":"test"'
    local streams, by_label = {}, {}
    newest = 0
    for _, record in ipairs(records) do
      local label = is_test and ',"test":"true"' or record.microseconds <= late and ',"late":"' .. record.time:sub(1, 13) .. '"' or ""
      if not by_label[label] then
        by_label[label] = { label = label }
        streams[#streams + 1] = by_label[label]
      end
      table.insert(by_label[label], record)
      if record.microseconds > newest then newest = record.microseconds end
    end
    return '{"streams":[' .. formats.join(streams, ",", function(stream)
      return '{"stream":' .. labels .. stream.label .. '},"values":[' .. formats.join(stream, ",", entry) .. "]}"
    end) .. "]}"
  end

  local function judge(response, records)
    -- Loki discards the records of a blocked tenant, with a status that looks like a success.
    if response.status == 260 then return "retry", "ingestion is blocked: " .. response.body end
    if response.status ~= 400 then return nil end
    if not response.body:find("too far behind", 1, true) then return judge_by_limits(response.body, records) end
    -- Loki has stored the other entries, and drops their repeats only in the same stream.
    local behind = oldest_acceptable(response.body:sub(1, 4096)) or newest
    if behind <= late then return nil end
    late = behind
    return "retry"
  end

  return { encode = encode, judge = judge }
end
