-- A semaphore's queue is a sorted set of processes. A score is a time in microseconds, rounded down
-- to a multiple of 1024, plus the highest permit that the process can use. Every update must
-- preserve score % 1024.
-- * Below OFFERED, the process waits, and the time is its arrival. Arrival at 5000 with one_of(4)
--   gives 4096 + 3.
-- * From OFFERED on, it was offered a permit, and the time is OFFERED + that of the offer. That
--   puts it behind all waiting processes until it joins again for its next waiter, or leaves.
local OFFERED = 2 ^ 52

-- The highest permit is stored because processes may disagree on the number of permits. Earlier
-- versions leave microseconds in those 10 bits, which rarely rule out a usable permit; they then
-- get another one, or find it at their next poll.
local function score_of(time, highest)
  return time - time % 1024 + highest
end

local function micros()
  local time = redis.call('TIME')
  return time[1] * 1000000 + time[2]
end

-- A permit looks free while the process that it was offered to is acquiring it. So it is reserved
-- for this many milliseconds, which cover the round trip to a distant master. The reservations are a
-- sorted set whose scores are the time * 1024 + a hash of the process.
local RESERVED = 350

local function hash(process)
  return (tonumber(string.sub(process, -3), 16) or 0) % 1024
end

-- Whether the key is absent or has this semaphore's reservations (S21). Without them, processes may
-- race for a permit.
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

-- The first process in the queue that can use this permit, and its score.
local function first_for(permit, queue)
  local number = tonumber(string.match(permit, ':(%d+)$'))
  local first, score = head(queue)
  if not first or score % 1024 >= number then
    return first, score
  end
  local entries = redis.call('ZRANGE', queue, '0', '-1', 'WITHSCORES')
  for index = 1, #entries, 2 do
    if entries[index + 1] % 1024 >= number then
      return is_process(entries[index]) and entries[index], tonumber(entries[index + 1])
    end
  end
end

-- Notifies the first process that can use the permit, unless its score is above `latest`. Returns
-- whether one was notified.
local function offer(permit, queue, reservations, latest)
  while true do
    local first, score = first_for(permit, queue)
    if not first or latest and score > latest then
      return false
    end
    local now = OFFERED + micros()
    -- If all have offers already, they take turns. One that has not reacted for a second is
    -- dropped.
    score = score < OFFERED and score_of(now, score % 1024) or score + 1024
    if now - score < 1000000 and redis.call('PUBLISH', first, 'free:' .. permit) > 0 then
      redis.call('ZADD', queue, string.format('%.0f', score), first)
      reserve(permit, reservations, first, now - OFFERED)
      return true
    end
    redis.call('ZREM', queue, first)
  end
end
