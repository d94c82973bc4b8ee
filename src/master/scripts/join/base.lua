-- What plain.lua and fair.lua share. Both add a process to the queue of those that want a lock. A
-- score is the time of arrival, in microseconds. It is negative once the process has been woken.
-- KEYS[1]: the lock; KEYS[2]: its queue; ARGV[1]: the process; ARGV[2]: the poll interval in
-- milliseconds; ARGV[3]: the milliseconds it has waited; ARGV[4]: 1 for a read lock;
-- ARGV[5]: empty, or a score that the first process has kept for so long that it must be
-- unresponsive.
-- Both return one of:
-- 0: the lock is available, and nobody is ahead. Another number: the milliseconds to sleep.
-- {1, milliseconds, 0}: this process is first, but the holder will not wake it.
-- {2, milliseconds, score}: the first process, which has this score, must act next.
-- {3, milliseconds}: the time to sleep, for a process that is not first.
-- {4, milliseconds}: the time to sleep, for a process that is first, and waits for readers.
-- {5, milliseconds}: this process is first, and a minimum hold ends after this time.
-- nil: the lock or its queue is an application's key, so nobody can queue on this master (S21).
local lock, queue, process = KEYS[1], KEYS[2], ARGV[1]
local interval, waited, stale_score = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[5] or '')

local left = redis.call('PTTL', lock)
-- false: there is no key. nil: it is no string.
local token = left >= 0 and call_typed('GET', lock)
if left == -1 or token == nil and not read_lock_end(lock) or token and #token > LONGEST_VALUE then
  return false
end
local is_available = token == false or token == nil and ARGV[4] == '1'
local holder = token and owner_of(token)
-- A minimum hold wakes nobody when it ends. If that is before the next poll, the first process must
-- be told.
local is_hold_ending = token and is_min_hold(token) and left < interval

local function first_or_own()
  local first, score = head(queue)
  return first == nil and process or first, score or 0
end

local function set_score(member, score)
  redis.call('ZADD', queue, string.format('%.0f', score), member)
end

local function enter(arrival)
  set_score(process, arrival)
  -- Every poll joins again, so a queue that nobody has joined for ten intervals is abandoned.
  redis.call('PEXPIRE', queue, string.format('%.0f', interval * 10))
end

-- At a poll, drops the first processes for as long as they are gone. Takes and returns the first
-- process and its score.
local function drop_gone(first, score)
  while first and first ~= process and waited >= interval and redis.call('PUBLISH', first, '') == 0 do
    redis.call('ZREM', queue, first)
    first, score = first_or_own()
  end
  return first, score
end

-- Tells the holder that others wait. Returns whether its release will wake the first process.
local function notify_holder(first)
  -- A holder that was woken is still first, and knows that others wait. A minimum hold ends by
  -- expiry.
  if not token or holder == first or is_min_hold(token) then
    return true
  end
  return is_token(token) and redis.call('PUBLISH', holder, 'wanted:' .. lock) > 0
end

-- The reply for a process that must wait.
local function advise(first, score, will_wake)
  if first ~= process then
    return (is_available or not will_wake) and {2, interval, score} or {3, interval}
  end
  -- The holder may have died, so the first process also wakes when the key expires.
  local sleep = left >= 0 and math.min(left + 1, interval) or interval
  if is_hold_ending then
    return {5, sleep}
  end
  return token == nil and {4, sleep} or will_wake and sleep or {1, sleep, 0}
end
