-- Replaces a lock's value, without a moment in which it is free: for a hand-over, a minimum hold or
-- the commit of a marker.
-- KEYS[1]: the lock; ARGV[1]: the old value; ARGV[2]: the new value; ARGV[3]: milliseconds.
-- 1: replaced, 0: it does not have the old value.
if redis.call('GET', KEYS[1]) ~= ARGV[1] then
  return 0
end
-- A server that is out of memory allows SET only after another write. This one keeps the expiry.
local left = redis.pcall('PTTL', KEYS[1])
if type(left) == 'number' and left > 0 then
  redis.pcall('PEXPIRE', KEYS[1], string.format('%.0f', left))
end
redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3])
return 1
