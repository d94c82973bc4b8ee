-- Joins the queue of the processes that want a lock. The score is the time of arrival, in
-- microseconds.
-- KEYS[1]: the lock; KEYS[2]: its queue; ARGV[1]: the process; ARGV[2]: the poll interval in
-- milliseconds; ARGV[3]: the milliseconds it has waited; ARGV[4]: 1 for a read lock;
-- ARGV[5]: optional, a score that the first process has kept for so long that it must be
-- unresponsive.
-- Returns one of:
-- 0: the lock is available, and nobody is ahead. Another number: the milliseconds to sleep.
-- {1, milliseconds, 0}: this process is first, but the holder will not wake it.
-- {2, milliseconds, score}: the first process, which has this score, must act next.
-- {3, milliseconds}: the time to sleep, for a process that is not first.
-- nil: the lock or its queue is an application's key, so nobody can queue on this master (S21).
local lock, queue, process = KEYS[1], KEYS[2], ARGV[1]
local interval, waited = tonumber(ARGV[2]), tonumber(ARGV[3])
local function first_or_own()
  local first, score = head(queue)
  return first == nil and process or first, score or 0
end

local left = redis.call('PTTL', lock)
-- false: there is no key. nil: it is no string.
local token = left >= 0 and call_typed('GET', lock)
if left == -1 or token == nil and not read_lock_end(lock) or token and #token > LONGEST_VALUE then
  return false
end
local is_available = token == false or token == nil and ARGV[4] == '1'
local first, score = first_or_own()
-- More unresponsive processes may be behind the first, so drop all that are ahead of this one. Live
-- ones get a notification, and join again at their old position.
local is_silent = ARGV[5] and score == tonumber(ARGV[5])
while first ~= process do
  if not first then
    return false
  elseif is_silent then
    redis.call('PUBLISH', first, 'free:' .. lock)
  elseif waited < interval or redis.call('PUBLISH', first, '') > 0 then
    break
  end
  redis.call('ZREM', queue, first)
  first, score = first_or_own()
end
if is_available and first == process then
  return 0
end

-- PUBLISH comes before ZADD: a process that may not publish stays out of this queue.
local will_wake = true
if token then
  -- A holder that was woken is still first, and knows that others wait. A minimum hold ends by
  -- expiry.
  local holder = 'redquorum:' .. string.sub(token, -44, -33)
  if holder ~= first and not is_min_hold(token) then
    will_wake = is_token(token) and redis.call('PUBLISH', holder, 'wanted:' .. lock) > 0
  end
elseif token == false and score > 0 then
  -- The last holder did not know that others wait.
  score = -score
  redis.call('PUBLISH', first, 'free:' .. lock)
  redis.call('ZADD', queue, string.format('%.0f', score), first)
end

local time = redis.call('TIME')
local arrival = time[1] * 1000000 + time[2] - waited * 1000
-- The score must change with every join, because others take that as the first process's heartbeat.
if arrival == score then
  arrival = arrival + 1
end
redis.call('ZADD', queue, string.format('%.0f', arrival), process)
-- Every poll joins again, so a queue that nobody has joined for ten intervals is abandoned.
redis.call('PEXPIRE', queue, interval * 10)
if first ~= process then
  return (is_available or not will_wake) and {2, interval, score} or {3, interval}
end
-- The holder may have died, so the first process also wakes when the key expires.
local sleep = left >= 0 and math.min(left + 1, interval) or interval
return will_wake and sleep or {1, sleep, 0}
