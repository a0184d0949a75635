-- The age of the oldest job
--
-- The metric moonraft_oldest_job_seconds shows how long the oldest key below /jobs/ has been waiting, so an alert can
-- detect that no worker takes jobs.
--
-- Use: moonctl plugin apply job-age.lua
-- Limits: a member that has just joined does not know the age of the existing keys, so every member shows the metric, and
-- the alert should use the maximum.

declare { metrics = { oldest_job_seconds = { type = "gauge", every_member = true, help = "Age of the oldest key below /jobs/." } } }

return { metrics_collect = function()
  local oldest = kv.first({ prefix = "/jobs/" }, "create_revision")
  metric.oldest_job_seconds:set(oldest and kv.age(oldest.create_revision) or 0)
end }
