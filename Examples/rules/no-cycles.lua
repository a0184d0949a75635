-- /deps/A names the node on which A depends, and these edges never form a cycle.
rule.validate("/deps/", function(change)
  local seen, edge = { [change.key] = true }, change.new
  while edge do
    local key = "/deps/" .. edge.value
    if seen[key] then return false, "a cycle through " .. key end
    seen[key], edge = true, kv.get(key)
  end
end)
