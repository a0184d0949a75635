test("a job that is not finished in time returns", function(t)
  local p = t.plugin{ kv = { ["/queue/ready/a"] = "job" } }
  t.denied(p:call("claim", { seconds = 1e12 }), nil, "at most a day")
  local claim = p:call("claim", { seconds = 5 }).result
  t.equal({ claim.job, p:kv_get("/queue/ready/a") }, { "job" })
  p:advance(6)
  t.allowed(p:timer("requeue"))
  t.equal(p:kv_get("/queue/ready/a"), "job")
  t.denied(p:call("finish", claim), nil, "timed out")
end)
