-- Quiet hours
--
-- At night only the user `deploy` changes keys below /prod/. Everybody can still read. The hours are local time in Berlin,
-- including daylight saving time.
--
-- Use: moonctl plugin apply quiet-hours.lua
-- Limits: other users cannot give these keys a lease at any hour, because it could expire at night. So keep locks and
-- sessions elsewhere. A key that has a lease already still expires.

local ZONE, FROM, TO = "Europe/Berlin", 20, 6

rule.validate("/prod/", function(change)
  if change.author.user == "deploy" then return end
  if (time.date(ZONE).hour - FROM) % 24 < (TO - FROM) % 24 then -- Also right if FROM is after midnight.
    return false, ("no changes from %d to %d o'clock"):format(FROM, TO), "failed_precondition"
  end
  if change.new and change.new.lease ~= 0 then return false, "no leases, because they may expire at night" end
end)
