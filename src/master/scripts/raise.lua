-- Raises the fencing counter of a lock that still has the holder's token.
-- KEYS[1]: the lock; KEYS[2]: its counter; ARGV[1]: the token; ARGV[2]: the count;
-- ARGV[3]: the counter's TTL in milliseconds; ARGV[4]: this server's generation.
-- Returns 1 if the counter now equals the count. Returns 0 if the lock is not the holder's, if the
-- counter is higher (another client was granted the lock here first), or if another generation
-- wrote it (it may have been rolled back).
if redis.call('GET', KEYS[1]) ~= ARGV[1] then
  return 0
end
local counter = redis.call('HGETALL', KEYS[2])
local count = 0
if #counter > 0 then
  count = tonumber(string.match(counter[2], '^[1-9]%d*$'))
  if #counter > 2 or counter[1] ~= ARGV[4] or not count or count > tonumber(ARGV[2]) then
    return 0
  end
end
redis.call('HINCRBY', KEYS[2], ARGV[4], string.format('%.0f', ARGV[2] - count))
redis.call('PEXPIRE', KEYS[2], ARGV[3])
return 1
