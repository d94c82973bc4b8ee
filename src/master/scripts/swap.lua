-- Replaces a lock's value, without a moment in which it is free: for a hand-over or a minimum hold.
-- KEYS[1]: the lock; ARGV[1]: the old value; ARGV[2]: the new value; ARGV[3]: milliseconds.
-- 1: replaced, 0: it does not have the old value.
if redis.call('GET', KEYS[1]) ~= ARGV[1] then
  return 0
end
redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3])
return 1
