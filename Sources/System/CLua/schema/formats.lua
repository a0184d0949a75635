-- The values of the keyword `format` (JSON Schema Validation, section 7.3). Each is an expression of PCRE2 for the whole
-- string, or a function that tests it. idn-hostname and idn-email are missing, because they need the tables of IDNA.
local modules = ...

local M = {}

-- ---- dates and times (RFC 3339) ----

local DAYS = { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 }

function M.date(text)
  local year, month, day = text:match("^(%d%d%d%d)%-(%d%d)%-(%d%d)$")
  if not year then return false end
  year, month, day = tonumber(year), tonumber(month), tonumber(day)
  local is_leap_year = year % 4 == 0 and (year % 100 ~= 0 or year % 400 == 0)
  return day >= 1 and day <= (month == 2 and is_leap_year and 29 or DAYS[month] or 0)
end

-- The minutes since midnight of "HH:MM", or nil.
local function minutes(text)
  local hour, minute = text:match("^([012]%d):([0-5]%d)$")
  return hour and hour <= "23" and tonumber(hour) * 60 + tonumber(minute) or nil
end

function M.time(text)
  local clock, second, rest = text:match("^(.....):(%d%d)(.*)")
  if not clock then return false end
  local zone = rest:match("^%.%d+(.*)") or rest
  local sign, distance = (zone:upper() == "Z" and "+00:00" or zone):match("^([+-])(.*)")
  local time, offset = minutes(clock), sign and minutes(distance)
  if not (time and offset) then return false end
  -- A leap second ends a day of UTC.
  return second < "60" or second == "60" and (time + 1 + (sign == "+" and -offset or offset)) % (24 * 60) == 0
end

M["date-time"] = function(text) return M.date(text:sub(1, 10)) and text:find("^[Tt]", 11) and M.time(text:sub(12)) end

local HOURS = [[T(?:\d+H(?:\d+M(?:\d+S)?)?|\d+M(?:\d+S)?|\d+S)]]
M.duration = [[P(?:(?:\d+Y(?:\d+M(?:\d+D)?)?|\d+M(?:\d+D)?|\d+D)(?:]] .. HOURS .. ")?|" .. HOURS .. [[|\d+W)]]

-- ---- hosts and mailboxes (RFC 1123, 3986 and 5321) ----

local HEX, OCTET = "[0-9A-Fa-f]", [[(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)]]
local LABEL = "(?!-)[A-Za-z0-9-]{1,63}+(?<!-)"
local DOMAIN = LABEL .. [[(?:\.]] .. LABEL .. ")*"

M.hostname = "(?!.{254})" .. DOMAIN
M.ipv4 = OCTET .. [[(?:\.]] .. OCTET .. "){3}"
-- There are eight groups, or at most seven and one "::". An address of IPv4 can stand for the last two.
M.ipv6 = ("(?:(?:G:){6}(?:G:G|V)|(?=(?::*+G){0,7}+:*+(?![\\w.])|(?::*+G){1,6}+\\.)(?:G(?::G)*)?::(?:(?:G:)*(?:V|G))?)")
  :gsub("[GV]", { G = HEX .. "{1,4}", V = M.ipv4 })

local ATOM = [[[\w!#$%&'*+/=?^`{|}~-]++]]
M.email = "(?:" .. ATOM .. [[(?:\.]] .. ATOM .. [[)*|"(?:[ !#-\[\]-~]|\\[ -~])*")@]]
  .. "(?:" .. DOMAIN .. [[|\[(?:]] .. M.ipv4 .. "|(?i:IPv6):" .. M.ipv6 .. [[)\])]]

-- ---- identifiers (RFC 3986, 3987, 4122, 6570 and 6901) ----

local SCHEME, VALID_ESCAPES = "[A-Za-z][A-Za-z0-9+.-]*+:", "(?!.*%(?!" .. HEX .. "{2}))"
-- Without a scheme, the first segment must not look like one.
local OPTIONAL_SCHEME = "(?:" .. SCHEME .. "|(?![^/?#:]*+:))"
local INTERNATIONAL = [[\xa0-\x{d7ff}\x{f900}-\x{fdcf}\x{fdf0}-\x{ffef}\x{10000}-\x{efffd}]]
local PRIVATE = [[\x{e000}-\x{f8ff}\x{f0000}-\x{10fffd}]]

-- `letters` are allowed beyond those of ASCII, and `in_query` only there.
local function identifier(scheme, letters, in_query)
  local function run(others) return [[[\w.~!$&'()*+,;=%\-]] .. letters .. others .. "]*+" end
  local literal = [[\[(?:]] .. M.ipv6 .. "|[Vv]" .. HEX .. [=[+\.[\w.~!$&'()*+,;=:-]+)\]]=]
  local authority = "//(?:" .. run(":") .. "@)?(?:" .. literal .. "|" .. run("") .. [[)(?::\d*+)?(?![^/?#])]]
  return VALID_ESCAPES .. scheme .. "(?:" .. authority .. "|(?!//))" .. run(":@/")
    .. [[(?:\?]] .. run(":@/?" .. in_query) .. ")?(?:#" .. run(":@/?") .. ")?"
end

M.uri, M["uri-reference"] = identifier(SCHEME, "", ""), identifier(OPTIONAL_SCHEME, "", "")
M.iri, M["iri-reference"] = identifier(SCHEME, INTERNATIONAL, PRIVATE), identifier(OPTIONAL_SCHEME, INTERNATIONAL, PRIVATE)

local VARIABLE = [[[\w%]++(?:\.[\w%]++)*(?::[1-9]\d{0,3}|\*)?]]
M["uri-template"] = VALID_ESCAPES .. [[(?:[^\x00- "<>\\^`{|}\x7f-\x9f]++|\{[+#./;?&=,!@|]?]]
  .. VARIABLE .. "(?:," .. VARIABLE .. [[)*\})*]]

M.uuid = ("H{8}-H{4}-H{4}-H{4}-H{12}"):gsub("H", HEX)
M["json-pointer"] = "(?!.*~(?![01]))(?:/.*)?"
M["relative-json-pointer"] = [[(?:0|[1-9]\d*+)(?:#|]] .. M["json-pointer"] .. ")"

function M.regex(text) return modules.patterns(text) ~= nil end

return M
