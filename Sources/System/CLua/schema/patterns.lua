-- JSON Schema uses the regular expressions of ECMA-262, and `regex` those of PCRE2. This module translates the parts
-- that differ. For example, PCRE2's `.` also matches a carriage return, and it has no `\u0041`.
local SPACE = [[\t-\r \xa0\x{1680}\x{2000}-\x{200a}\x{2028}\x{2029}\x{202f}\x{205f}\x{3000}\x{feff}]]
local NOT_SPACE = [[\x00-\x08\x0e-\x1f!-\x9f\xa1-\x{167f}\x{1681}-\x{1fff}\x{200b}-\x{2027}\x{202a}-\x{202e}]]
  .. [[\x{2030}-\x{205e}\x{2060}-\x{2fff}\x{3001}-\x{fefe}\x{ff00}-\x{10ffff}]]

local OUTSIDE_CLASS = {
  ["."] = [=[[^\n\r\x{2028}\x{2029}]]=], ["\\v"] = [[\x0b]],
  ["\\s"] = "[" .. SPACE .. "]", ["\\S"] = "[^" .. SPACE .. "]",
  ["[]"] = "(?:(?!))", ["[^]"] = "(?s:.)",
}
local INSIDE_CLASS = { ["["] = "\\[", ["\\v"] = [[\x0b]], ["\\s"] = SPACE, ["\\S"] = NOT_SPACE }

-- PCRE2 knows only the short names of Unicode's general categories.
local CATEGORIES = {
  Letter = "L", Cased_Letter = "L&", Uppercase_Letter = "Lu", Lowercase_Letter = "Ll", Titlecase_Letter = "Lt",
  Modifier_Letter = "Lm", Other_Letter = "Lo", Mark = "M", Combining_Mark = "M", Nonspacing_Mark = "Mn",
  Spacing_Mark = "Mc", Enclosing_Mark = "Me", Number = "N", Decimal_Number = "Nd", digit = "Nd", Letter_Number = "Nl",
  Other_Number = "No", Punctuation = "P", punct = "P", Connector_Punctuation = "Pc", Dash_Punctuation = "Pd",
  Open_Punctuation = "Ps", Close_Punctuation = "Pe", Initial_Punctuation = "Pi", Final_Punctuation = "Pf",
  Other_Punctuation = "Po", Symbol = "S", Math_Symbol = "Sm", Currency_Symbol = "Sc", Modifier_Symbol = "Sk",
  Other_Symbol = "So", Separator = "Z", Space_Separator = "Zs", Line_Separator = "Zl", Paragraph_Separator = "Zp",
  Other = "C", Control = "Cc", cntrl = "Cc", Format = "Cf", Surrogate = "Cs", Private_Use = "Co", Unassigned = "Cn",
}

-- Translates the escape that starts at `at`, if it names a code point or a category. Also returns the next position.
local function unicode_escape(pattern, at)
  local high, low, after = pattern:match("^\\u([dD][89abAB]%x%x)\\u([dD][c-fC-F]%x%x)()", at)
  if high then
    return ("\\x{%x}"):format(0x10000 + (tonumber(high, 16) - 0xD800 << 10) + tonumber(low, 16) - 0xDC00), after
  end
  local code, after = pattern:match("^\\u(%x%x%x%x)()", at)
  if not code then code, after = pattern:match("^\\u{(%x+)}()", at) end
  if code then return "\\x{" .. code .. "}", after end
  local escape, name, after = pattern:match("^(\\[pP]){([%w_=]+)}()", at)
  if not escape then return nil end
  name = name:match("^General_Category=(.*)") or name:match("^gc=(.*)") or name
  return escape .. "{" .. (CATEGORIES[name] or name) .. "}", after
end

local function translate(pattern)
  local parts, at, replacements = {}, 1, OUTSIDE_CLASS
  while at <= #pattern do
    local part, after = unicode_escape(pattern, at)
    if not part then
      local token = pattern:match("^[^\\%[%].]+", at) or pattern:match("^\\.", at)
        or replacements == OUTSIDE_CLASS and pattern:match("^%[%^?%]", at) or pattern:sub(at, at)
      part, after = replacements[token] or token, at + #token
      -- Many schemas have a class such as [\w-.], whose hyphen JavaScript takes literally outside Unicode mode.
      if replacements == INSIDE_CLASS and pattern:find("^\\[dDsSwW]%-", at) then part, after = part .. "\\-", after + 1 end
      if token == "[" then replacements = INSIDE_CLASS end
      if token == "]" then replacements = OUTSIDE_CLASS end
    end
    parts[#parts + 1], at = part, after
  end
  return table.concat(parts)
end

-- Returns a regular expression, or nil and a message.
return function(pattern) return regex.compile(translate(pattern), "u") end
