-- An array of CloudEvents. With the option `single`, which needs `batch = 1`, the body is the event itself.
local formats = require("moonraft.formats")

return function(options)
  local function encode(records)
    if options and options.single and #records == 1 then
      return records[1].event, { ["Content-Type"] = "application/cloudevents+json" }
    end
    local events = formats.join(records, ",", function(record) return record.event end)
    return "[" .. events .. "]", { ["Content-Type"] = "application/cloudevents-batch+json" }
  end
  return { encode = encode }
end
