-- Releases a read lock, but keeps its share for some time. Wakes nobody.
-- KEYS[1]: the lock; ARGV[1]: the token; ARGV[3]: milliseconds. ARGV[2] is the value that swap.lua
-- gives an exclusive lock, whereas a share keeps its token.
-- Returns 0: it had no share, 1: the share now ends after that time.
local now = millis()
if not read_lock_end(KEYS[1]) or tonumber(redis.call('ZSCORE', KEYS[1], ARGV[1]) or 0) < now then
  return 0
end
-- A server that is out of memory allows ZADD only after another write.
redis.call('ZREM', KEYS[1], ARGV[1])
local ends = math.min(now + ARGV[3], 2 ^ 52)
local last = math.max(ends, read_lock_end(KEYS[1]) or 0)
redis.call('ZADD', KEYS[1], string.format('%.0f', ends), ARGV[1])
redis.call('PEXPIREAT', KEYS[1], string.format('%.0f', last))
return 1
