-- A queue with claim and timeout
--
-- Producers put jobs below /queue/ready/. A worker calls queue/claim, and gets the first job with a `receipt`, or null. It
-- calls queue/finish with that receipt when it is done. If it has not finished within the `seconds` that it gave in the
-- claim (30 by default), the job returns to the queue.
--
-- Use: moonctl plugin apply queue.lua
-- Limits: give each job a key of its own, because one that returns replaces a job of the same name. A job must be UTF-8 text
-- of less than 1 MiB, or no call can claim it. If you do not trust the producers, enforce that with a rule.

declare { writes = { "/queue/" }, timers = { requeue = { every = "1s" } } }

local READY, CLAIMED = "/queue/ready/", "/queue/claimed/"
local function stamp(t) return ("%013d"):format(math.floor(t * 1000)) end

local function claim(args)
  local seconds = args.seconds or 30
  if type(seconds) ~= "number" or seconds <= 0 or seconds > 86400 then return nil, "seconds must be above 0, and at most a day" end
  local job = kv.range{ prefix = READY, limit = 1 }[1]
  if not job then return nil end
  local receipt = stamp(time.now() + seconds) .. "/" .. job.key:sub(#READY + 1)
  kv.delete(job.key)
  kv.put(CLAIMED .. receipt, job.value)
  return { receipt = receipt, job = job.value }
end

local function finish(args)
  local key = CLAIMED .. tostring(args.receipt)
  if not kv.get(key) then return nil, "the claim has timed out", "failed_precondition" end
  kv.delete(key)
end

local function requeue(run)
  local late, more = kv.range{ key = CLAIMED, range_end = CLAIMED .. stamp(run.time) }
  for _, job in ipairs(late) do
    kv.delete(job.key)
    kv.put(READY .. job.key:sub(#CLAIMED + 15), job.value)
  end
  if more then return "more" end
end

return { procedures = { claim = claim, finish = finish }, timers = { requeue = requeue } }
