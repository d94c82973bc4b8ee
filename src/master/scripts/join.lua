-- Joins the queue of the processes that want a lock. The score is the time of arrival, in microseconds.
-- KEYS[1]: the lock; KEYS[2]: its queue; ARGV[1]: the process; ARGV[2]: the poll interval in milliseconds;
-- ARGV[3]: the milliseconds it has waited; ARGV[4]: 1 for a read lock;
-- ARGV[5]: optional, a score that the first process has had for so long that it must be silent.
-- 0: the lock is available, and nobody is ahead. Another number: the milliseconds to sleep.
-- {1, milliseconds, 0}: this process is first, but the holder will not wake it.
-- {2, milliseconds, score}: it is up to the first process to act, which has this score.
local lock, queue, process = KEYS[1], KEYS[2], ARGV[1]
local interval, waited = tonumber(ARGV[2]), tonumber(ARGV[3])
local function head()
  local entry = redis.call('ZRANGE', queue, '0', '0', 'WITHSCORES')
  return entry[1] or process, tonumber(entry[2] or 0)
end

local left = redis.call('PTTL', lock)
local is_available = left == -2 or ARGV[4] == '1' and redis.call('TYPE', lock).ok == 'zset'
local first, score = head()
-- There may be more silent processes behind the first, so all that are ahead are dropped.
-- The live ones hear of it, and join again at their old position.
local is_silent = ARGV[5] and score == tonumber(ARGV[5])
while first ~= process do
  if is_silent then
    redis.call('PUBLISH', first, 'free:' .. lock)
  elseif waited < interval or redis.call('PUBLISH', first, '') > 0 then
    break
  end
  redis.call('ZREM', queue, first)
  first, score = head()
end
if is_available and first == process then
  return 0
end

-- PUBLISH comes before ZADD: a process that may not publish stays out of this queue.
local will_wake = true
local token = redis.pcall('GET', lock)
if type(token) == 'string' then
  -- A holder that was woken is still first, and knows that others wait. A minimum hold ends by expiry.
  local holder = 'redquorum:' .. string.sub(token, -44, -33)
  if holder ~= first and string.sub(token, -5) ~= '-kept' then
    will_wake = redis.call('PUBLISH', holder, 'wanted:' .. lock) > 0 and #token >= 44
  end
elseif not token and score > 0 then
  -- The last holder did not know that others wait.
  score = -score
  redis.call('PUBLISH', first, 'free:' .. lock)
  redis.call('ZADD', queue, string.format('%.0f', score), first)
end

local time = redis.call('TIME')
local arrival = time[1] * 1000000 + time[2] - waited * 1000
-- A score that changes is the first process's sign of life.
if arrival == score then
  arrival = arrival + 1
end
redis.call('ZADD', queue, string.format('%.0f', arrival), process)
-- Every poll joins again, so a queue that nobody has joined for ten intervals is abandoned.
redis.call('PEXPIRE', queue, interval * 10)
if first ~= process then
  return (is_available or not will_wake) and {2, interval, score} or interval
end
-- The holder may have died, so the first process also wakes when the key expires.
local sleep = left >= 0 and math.min(left + 1, interval) or interval
return will_wake and sleep or {1, sleep, 0}
