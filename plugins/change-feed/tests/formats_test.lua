-- The requests of each bundled format. The responses are in responses_test.lua.
local TIME = "2023-11-14T22:13:20.250000Z"

-- A feed that has three changes to send.
local function feed(t, format, options)
  local p = t.plugin{ now = time.parse(TIME), config = { url = "http://127.0.0.1/", format = format, format_options = options } }
  for i = 1, 3 do p:on_event{ { type = "put", id = i .. ".0", revision = i, key = "/" .. i, value = 'a"\n' } } end
  return p
end

local function lines(p)
  local result = {}
  for line in p:encode("webhook"):gmatch("[^\n]+") do result[#result + 1] = assert(json.decode(line)) end
  return result
end

test("json sends an array, or a single record without one", function(t)
  local records = { { json = "1" } }
  local plain = require("moonraft.formats.json")
  t.equal(plain().encode(records), "[1]")
  t.equal(require("moonraft.formats").configured{ format = "json", batch = 1 }.encode(records), "1")
end)

test("jsonl adds the id and the time to each change", function(t)
  local sent = lines(feed(t, "jsonl"))
  t.equal({ #sent, sent[3].key, sent[3].value, sent[3].timestamp, #sent[3].record_id }, { 3, "/3", 'a"\n', TIME, 32 })
end)

test("a document is an object, whatever its line", function(t)
  for _, line in ipairs{ "{}", "[1]", '"text"', '{ "a": 1 }' } do
    local document = require("moonraft.formats").document({ id = "i", time = TIME, json = line }, "at")
    t.equal(json.decode(document), { record_id = "i", at = TIME, data = json.decode(line) })
  end
end)

test("elasticsearch creates each document under its id", function(t)
  local p = feed(t, "elasticsearch")
  local sent = lines(p)
  t.equal({ #sent, sent[1], sent[2]["@timestamp"] }, { 6, { create = { _id = sent[2].record_id } }, TIME })
  t.matches(p:encode("webhook"), "\n$")
end)

test("loki gets a stream for each member, and nanoseconds as text", function(t)
  local p = feed(t, "loki", { site = "fra" })
  local stream = lines(p)[1].streams[1]
  t.equal(stream.stream, { service_name = "moonraft", plugin = "change-feed", member = "default", site = "fra" })
  t.equal({ stream.values[3][1], json.decode(stream.values[3][2]).key }, { "1700000000250000000", "/3" })
end)

test("records that are too far behind for loki go to a stream for their hour", function(t)
  local p = feed(t, "loki")
  local function answer(limit)
    local body = "reason: 'entry too far behind, oldest acceptable timestamp is: " .. limit .. "',"
    local verdicts = p:judge("webhook", { status = 400, body = body })
    return { verdicts and verdicts[1] or "by status", lines(p)[1].streams[1].stream.late }
  end
  t.equal(answer("2023-11-14T22:13:19Z"), { "retry" })
  -- The limit is rounded down.
  t.equal(answer("2023-11-14T22:13:20Z"), { "retry", "2023-11-14T22" })
  -- Another attempt would be the same.
  t.equal(answer("2023-11-14T22:13:20Z"), { "by status", "2023-11-14T22" })
end)

test("a format can send the record as a string", function(t)
  local function sent(format) return lines(feed(t, format, { record = "string" })) end
  for _, text in ipairs{ sent("jsonl")[1].data, sent("elasticsearch")[2].data, sent("splunk")[1].event, sent("fluentd")[1][1].data } do
    t.equal(json.decode(text).value, 'a"\n')
  end
  t.equal(sent("splunk")[1].record, nil)
  t.raises(function() feed(t, "jsonl", { record = "text" }) end, '"object" or "string"')
end)

test("splunk gets its options with each event", function(t)
  local p = feed(t, "splunk", { index = "changes" })
  local event = lines(p)[3]
  t.equal({ event.index, event.time, event.event.key, #event.fields.record_id }, { "changes", 1700000000.25, "/3", 32 })
end)

test("otlp gets its options as attributes of the resource", function(t)
  local p = feed(t, "otlp", { site = "fra" })
  local logs = lines(p)[1].resourceLogs[1]
  t.equal(logs.resource.attributes[3], { key = "site", value = { stringValue = "fra" } })
  t.equal(json.decode(logs.scopeLogs[1].logRecords[3].body.stringValue).key, "/3")
end)

test("fluentd gets the time as a number", function(t)
  local entry = lines(feed(t, "fluentd"))[1][3]
  t.equal({ entry.time, entry.data.key }, { 1700000000.25, "/3" })
end)

test("options that a format does not have are a mistake", function(t)
  for _, format in ipairs{ "cloudevents", "elasticsearch", "splunk" } do
    t.raises(function() feed(t, format, { idnex = "a" }) end, "the format " .. format .. " has no")
  end
end)
