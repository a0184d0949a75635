-- A transfer between two accounts
--
-- `moonctl call bank/transfer '{"from": "ann", "to": "bob", "amount": 5}'` changes both balances or neither. A role needs
-- only permission for the call, so you can let it transfer money without letting it set a balance.
--
-- Use: moonctl plugin apply bank.lua
-- Limits: that permission is for tellers, because it covers every account. If customers call, compare `from` with `id.user`.

declare { writes = { "/accounts/" } }

local function balance(name)
  local account = type(name) == "string" and kv.get("/accounts/" .. name)
  return account and math.tointeger(tonumber(account.value))
end

local function transfer(args)
  if math.type(args.amount) ~= "integer" or args.amount <= 0 then return nil, "amount must be a positive integer" end
  local from, to = balance(args.from), balance(args.to)
  if not from or not to or args.from == args.to then return nil, "from and to must be two accounts" end
  if from < args.amount then return nil, "not enough money", "failed_precondition" end
  if to > math.maxinteger - args.amount then return nil, "the balance would overflow", "failed_precondition" end
  kv.put("/accounts/" .. args.from, from - args.amount)
  kv.put("/accounts/" .. args.to, to + args.amount)
  return { balance = from - args.amount }
end

return { procedures = { transfer = transfer } }
