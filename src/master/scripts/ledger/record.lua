local function forget(copies)
  for _, copy in ipairs(copies) do
    redis.call('ZREM', ledger, copy, reminder_of(copy))
  end
end

-- One call in eight sweeps, so that the ledger can shrink four times as fast as it grows.
local function record(copy, now)
  redis.call('ZADD', ledger, '0', copy, '0', reminder_of(copy))
  if now % 8 == 0 then
    sweep(now, '32')
  end
end
