-- URI references, as `$id` and `$ref` use them (RFC 3986, section 5.2). A URI is only a name: nothing is fetched.
local M = {}

-- Returns scheme, authority, path and query, each with its punctuation, or empty.
local function split(uri)
  local scheme = uri:match("^%a[%w+.-]*:") or ""
  local authority = uri:match("^//[^/?]*", #scheme + 1) or ""
  return scheme:lower(), authority, uri:match("^([^?]*)(.*)", #scheme + #authority + 1)
end

local function without_dot_segments(path)
  local root, rest = path:match("^(/?)(.*)")
  local segments, last = {}, nil
  for segment in (rest .. "/"):gmatch("([^/]*)/") do
    if segment == ".." then
      table.remove(segments)
    elseif segment ~= "." then
      segments[#segments + 1] = segment
    end
    last = segment
  end
  if last == "." or last == ".." then segments[#segments + 1] = "" end
  return root .. table.concat(segments, "/")
end

local function join(base, reference)
  if reference == "" then return base end
  local scheme, authority, path, query = split(reference)
  if scheme == "" then
    local base_scheme, base_authority, base_path = split(base)
    scheme = base_scheme
    if authority == "" then
      authority = base_authority
      if path == "" then
        path = base_path
      elseif path:sub(1, 1) ~= "/" then
        path = (base_path:match("^.*/") or (authority ~= "" and "/" or "")) .. path
      end
    end
  end
  return scheme .. authority .. without_dot_segments(path) .. query
end

-- Returns the URI without its fragment, and the decoded fragment. `base` has no fragment, and may be empty.
function M.resolve(base, reference)
  local target, fragment = reference:match("^([^#]*)#?(.*)")
  return join(base, target), (fragment:gsub("%%(%x%x)", hex.decode))
end

return M
