-- The linter for Lua, with its default rules. scripts/lint.sh runs it.
std = "lua54"
max_line_length = 140

-- The globals of the sandbox are those that editors get.
read_globals = {}
for line in io.lines("plugins/types/moonraft.lua") do
  read_globals[#read_globals + 1] = line:match("^([%w_]+) = ") or line:match("^function ([%w_]+)%(")
end
