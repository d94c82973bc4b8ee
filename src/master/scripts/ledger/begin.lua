-- Gives the ledger a birth, unless it has one. Returns its birth.
-- KEYS[1]: the ledger; ARGV[1]: how the birth begins; ARGV[2]: by how many microseconds to backdate
-- it; ARGV[3], ARGV[4]: the time in the birth that the client saw last and when it saw it, or zeros.
local first = redis.call('ZRANGE', KEYS[1], '0', '0')[1]
local has_birth = first and not string.find(first, '^k')
-- Another ledger that already existed then has come from elsewhere, as by SWAPDB. Its birth would
-- hide the loss from new clients, so it is replaced.
local born = has_birth and (string.match(first, '^begun:(%d+)$') or string.match(first, '^emptied:(%d+)$'))
if has_birth and not (born and born ~= ARGV[3] and tonumber(born) < tonumber(ARGV[4])) then
  return first
end
local time = redis.call('TIME')
local birth = ARGV[1] .. string.format('%.0f', time[1] * 1000000 + time[2] - ARGV[2])
-- A server that is out of memory allows ZADD only after another write.
redis.call('ZREM', KEYS[1], has_birth and first or '')
redis.call('ZADD', KEYS[1], '0', birth)
return birth
