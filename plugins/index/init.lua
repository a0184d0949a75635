-- Each binding derives one prefix from one source: with an entry for each key, or with a total for each group.
local entries, steps, totals = require("index.entries"), require("index.steps"), require("index.totals")
local M, conf, keeper = { jobs = {} }, nil, nil

function M.init(configuration)
  conf = configuration
  keeper = (conf.kind == "count" or conf.kind == "sum") and totals or entries
  if conf.by and conf.by_segment then return false, "set by or by_segment, not both" end
  if keeper == entries and not conf.by and not conf.by_segment then return false, "an index needs by or by_segment" end
  local has_secrets = hook.check_prefix("source", conf.source)
  if has_secrets and conf.by then hook.mistake("by", "the source is secret, and the keys of the index would show this field") end
  if conf.sum and conf.kind ~= "sum" then return false, 'sum needs kind = "sum"' end
end

local function deletes_whole_source(op)
  if not op.range_end or op.key > conf.source then return false end
  return (op.range_end == "\0" or op.range_end >= steps.range_end(conf.source)) and op:will_run()
end

function M.admit_mutate(req)
  local change, clear, finish = keeper.follow(conf)
  for _, op in req:ops() do
    local kind = op.kind
    if kind == "delete_range" and deletes_whole_source(op) then
      clear()
    elseif kind == "delete_range" then
      for pair in op:deleted(conf.source) do change(pair, nil) end
    elseif kind == "put" and op:within(conf.source) and not op.ignore_value and op:will_run() then
      local problem = change(op:previous(), op)
      if problem then return false, problem end
    end
  end
  return finish()
end

function M.jobs.build(run) return keeper.build(conf, run.cursor) end

return M
