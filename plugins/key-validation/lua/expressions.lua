-- Regular expressions that must match a whole text.
local M = {}

-- The longest text that a regular expression can search.
local MAX_TEXT = 1 << 20

-- Returns the compiled expression, or nil and a message.
function M.whole(pattern) return regex.compile("\\A(?:" .. pattern .. ")\\z", "s") end

-- For a pattern that accepts any rest: the same with that rest as its last group. With a lookahead or a flag, the rest may matter.
local function with_rest(pattern)
  local start = pattern:match("^(.*[^\\])%.%*$")
  return start and not start:find("%(%?[^:]") and M.whole(start .. "(.+)")
end

-- Returns a function that says what is wrong with a value, or nil and a message.
function M.checker(pattern)
  local whole, problem = M.whole(pattern)
  if not whole then return nil, problem end
  local beginning = with_rest(pattern)
  return function(value)
    if #value <= MAX_TEXT then return not whole:test(value) and "is malformed" or nil end
    if not beginning then return "is too large for its regular expression: at most 1 MiB" end
    local groups = { beginning:match(value:sub(1, MAX_TEXT)) }
    return not groups[#groups] and "is malformed" or nil
  end
end

return M
