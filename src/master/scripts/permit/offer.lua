-- In a semaphore's queue, a process that was offered a permit has the score OFFERED + the time of the offer.
-- That puts it behind all others until it joins again for its next waiter, or leaves.
local OFFERED = 2 ^ 52

local function micros()
  local time = redis.call('TIME')
  return time[1] * 1000000 + time[2]
end

-- A permit looks free while the process that it was offered to is acquiring it. So it is reserved for this many
-- milliseconds, in a sorted set whose scores are the time * 1024 + a hash of the process.
local RESERVED = 250

local function hash(process)
  return (tonumber(string.sub(process, -3), 16) or 0) % 1024
end

-- Whether the key is absent or has this semaphore's reservations (S21). Without them, processes may race for a permit.
local can_reserve
local function has_reservations(key)
  if can_reserve == nil then
    local first = call_typed('ZRANGE', key, '0', '0')
    local stem = string.gsub(key, 'any:since$', '')
    can_reserve = first ~= nil and (not first[1] or string.sub(first[1], 1, #stem) == stem)
  end
  return can_reserve
end

local function reserve(permit, reservations, process, now)
  if not has_reservations(reservations) then
    return
  end
  redis.call('ZADD', reservations, string.format('%.0f', math.floor(now / 1000) * 1024 + hash(process)), permit)
  redis.call('PEXPIRE', reservations, RESERVED)
end

-- Tells the first process in the queue that a permit is free. Returns whether one was told.
local function offer(permit, queue, reservations)
  while true do
    local first, score = head(queue)
    if not first then
      return false
    end
    local now = OFFERED + micros()
    -- If all have offers already, they take turns. One that has not reacted for a second is dropped.
    score = score < OFFERED and now or score + 1000
    if now - score < 1000000 and redis.call('PUBLISH', first, 'free:' .. permit) > 0 then
      redis.call('ZADD', queue, string.format('%.0f', score), first)
      reserve(permit, reservations, first, now - OFFERED)
      return true
    end
    redis.call('ZREM', queue, first)
  end
end
