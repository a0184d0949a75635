-- An array of the records. With the option `single`, which needs `batch = 1`, the body is the record itself.
local formats = require("moonraft.formats")

return function(options)
  local function encode(records)
    if options and options.single and #records == 1 then return records[1].json end
    return "[" .. formats.join(records, ",", function(record) return record.json end) .. "]"
  end
  return { encode = encode }
end
