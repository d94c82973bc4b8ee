-- Reads a value and records the reader's token, so that no former holder can change the value
-- afterwards.
-- KEYS[1]: the value; KEYS[2]: the highest fencing token that has read or written it;
-- ARGV[1]: the reader's fencing token.
if tonumber(ARGV[1]) > tonumber(redis.call('GET', KEYS[2]) or 0) then
  redis.call('SET', KEYS[2], ARGV[1])
end
return redis.call('GET', KEYS[1])
