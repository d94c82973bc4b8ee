local function as_expiry(millis)
  return string.format('%016.0f', math.min(millis, 2 ^ 53))
end

-- The member by which a copy is found once it has expired.
local function reminder_of(copy)
  return 't' .. string.sub(copy, -16) .. copy
end

-- Removes up to so many expired copies: those of markers, and of locks that nobody has released.
local function sweep(now, most)
  local bound = '(t' .. as_expiry(math.floor(now / 1000))
  local expired = redis.call('ZRANGE', ledger, '[t', bound, 'BYLEX', 'LIMIT', '0', most)
  for index = 1, #expired do
    table.insert(expired, string.sub(expired[index], 18))
  end
  if expired[1] then
    redis.call('ZREM', ledger, unpack(expired))
  end
end
