-- A JSON Schema stored under a key
--
-- Values below /orders/ satisfy the JSON Schema at /schemas/orders. A new schema applies at once, also to the orders in its
-- own transaction, and an invalid one is rejected. The bundled plugin json-schema does this for any number of prefixes;
-- start from this file if you need more.
--
-- Use: moonctl plugin apply orders.lua
-- Limits: stored orders are not checked against a new schema. Whoever may write the schema decides what an order is.

declare { budget = { instructions = 2000000 } } -- A write may have to compile the schema first.

local SCHEMA = "/schemas/orders"
local text, check, mistake -- the last schema, and its check or why it is invalid

rule.validate(SCHEMA, function(change)
  local problem = change.key == SCHEMA and change.new and select(2, json.schema(change.new.value))
  if problem then return false, problem end
end)

rule.validate("/orders/", function(change)
  if not change.new then return end
  local stored = kv.get(SCHEMA)
  if not stored then return false, "put a schema at " .. SCHEMA .. " first" end
  if stored.value ~= text then text, check, mistake = stored.value, json.schema(stored.value) end
  local problem = mistake or check(change.new.value)
  if problem then return false, problem end
end)
