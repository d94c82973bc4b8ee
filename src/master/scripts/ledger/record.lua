-- The ledger's size if it has no room for a copy of this length, or else false.
local function size_if_full(length)
  if not room or room == 0 then
    return room or false
  end
  local size = size_of_ledger(length)
  if size >= room and sweep(micros(), '256') > 0 then
    size = size_of_ledger(length)
  end
  return size >= room and size
end

-- Adds a copy if there is room. A write must have come before. One call in eight sweeps, so that the
-- ledger can shrink four times as fast as it grows.
local function record(copy, now)
  if not size_if_full(#copy) then
    redis.call('ZADD', ledger, '0', copy, '0', reminder_of(copy))
    if now % 8 == 0 then
      sweep(now, '32')
    end
  end
end
