-- Releases a read lock, and wakes the next process if it was the last one. Uses wake.lua.
-- KEYS[1]: the lock; KEYS[2]: its queue, unless nobody is to be woken; ARGV[1]: the token; ARGV[2]: the process.
-- 0: it had none, 1: given up, 2: given up, and another process was woken.
local removed = redis.call('ZREM', KEYS[1], ARGV[1])
local last
if redis.call('EXISTS', KEYS[1]) == 1 then
  local time = redis.call('TIME')
  local now = time[1] * 1000 + math.floor(time[2] / 1000)
  redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', '(' .. now)
  last = redis.call('ZRANGE', KEYS[1], '-1', '-1', 'WITHSCORES')[2]
  if last then
    redis.call('PEXPIREAT', KEYS[1], last)
  end
end
-- A process that was woken may be taking the lock just now: no other is woken for a share that was refused here.
if last or removed == 0 then
  return removed
end
-- A reader also wakes the next process when it acquires. That one may not have had time to react.
return KEYS[2] and wake(KEYS[1], KEYS[2], ARGV[2], true) and 2 or 1
