-- Maps the names of groups, users or workloads to roles of the cluster. A name with a final * matches any rest.
local M = {}

function M.new(roles_by_name)
  local mapping = { exact = roles_by_name or {}, prefixes = {} }
  for name, roles in pairs(mapping.exact) do
    if name:sub(-1) == "*" then mapping.prefixes[name:sub(1, -2)] = roles end
  end
  return mapping
end

-- The sorted roles of all names, each once.
function M.roles(names_by_mapping)
  local all, seen = {}, {}
  local function add(roles)
    for _, role in ipairs(roles) do
      if not seen[role] then all[#all + 1] = role end
      seen[role] = true
    end
  end
  for mapping, names in pairs(names_by_mapping) do
    for _, name in ipairs(names) do
      add(mapping.exact[name] or {})
      for prefix, roles in pairs(mapping.prefixes) do
        if name:sub(1, #prefix) == prefix then add(roles) end
      end
    end
  end
  table.sort(all)
  return all
end

return M
