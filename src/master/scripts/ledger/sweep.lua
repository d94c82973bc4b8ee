local function as_expiry(millis)
  return string.format('%016.0f', math.min(millis, 2 ^ 53))
end

-- Removes up to so many expired copies: those of markers, and of locks that nobody has released.
-- Returns their number.
local function sweep(now, most)
  local expired = range('[t', '(t' .. as_expiry(math.floor(now / 1000)), 'LIMIT', '0', most)
  local count = #expired
  for index = 1, count do
    table.insert(expired, string.sub(expired[index], 18))
  end
  if count > 0 then
    redis.call('ZREM', ledger, unpack(expired))
  end
  return count
end
