-- Divides the keys of a prefix into the steps of a job.
local M = {}

local STEP_KEYS, STEP_BYTES = 100, 256 * 1024
-- A key that is only looked at counts as this part of one.
local LOOK = 0.2
local MAX_CURSOR_BYTES = 4096

function M.within(cursor, start) return cursor ~= nil and cursor:sub(1, #start) == start end

-- The first key after a prefix. UTF-8 has no byte 255.
function M.range_end(prefix) return prefix:sub(1, -2) .. string.char(prefix:byte(-1) + 1) end

-- Visits the next pairs below the prefix `start`, and returns the cursor, or nil at the end. `visit` may return the number of
-- further bytes that it has read, and true if it has only looked. Unless `tracked`, the step has no conflict when the pairs change.
function M.next(start, cursor, tracked, visit)
  local keys, bytes = 0, 0
  for pair in kv.pairs{ key = cursor or start, range_end = M.range_end(start), tracked = tracked } do
    local more, has_only_looked = visit(pair)
    keys, bytes = keys + (has_only_looked and LOOK or 1), bytes + #pair.key + #pair.value + (more or 0)
    if (keys >= STEP_KEYS or bytes >= STEP_BYTES) and #pair.key < MAX_CURSOR_BYTES then return pair.key .. "\0" end
  end
end

return M
