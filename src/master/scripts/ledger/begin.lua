-- Gives the ledger a birth, unless it has one. Returns its birth.
-- KEYS[1]: the ledger; ARGV[1]: how the birth begins; ARGV[2]: by how many microseconds to backdate it.
local first = redis.call('ZRANGE', KEYS[1], '0', '0')[1]
if first and not string.find(first, '^k') then
  return first
end
local time = redis.call('TIME')
local birth = ARGV[1] .. string.format('%.0f', time[1] * 1000000 + time[2] - ARGV[2])
-- A server that is out of memory allows ZADD only after another write.
redis.call('ZREM', KEYS[1], '')
redis.call('ZADD', KEYS[1], '0', birth)
return birth
