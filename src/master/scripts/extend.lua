-- Lengthens a lock's time to live if it still has the holder's token. It never shortens
-- it, so an extension that comes late can't undo a later one (S10).
-- KEYS[1]: the lock; ARGV[1]: the token; ARGV[2]: milliseconds;
-- ARGV[3], if any: milliseconds that are safe to set without comparing.
-- 1: the lock lives for at least that, 0: not the holder's.
if redis.call('GET', KEYS[1]) ~= ARGV[1] then
  return 0
end
local left = redis.pcall('PTTL', KEYS[1])
if type(left) == 'table' then
  -- The user may not call PTTL. From Redis 7 on, PEXPIRE can compare by itself.
  local set = redis.pcall('PEXPIRE', KEYS[1], ARGV[2], 'GT')
  if type(set) == 'table' and ARGV[3] then
    set = redis.pcall('PEXPIRE', KEYS[1], ARGV[3])
  end
  if type(set) == 'table' then
    return redis.error_reply('NOPERM this extension needs +pttl and +pexpire: ' .. set.err)
  end
-- Below 0 it lives for ever.
elseif left >= 0 and left < tonumber(ARGV[2]) then
  redis.call('PEXPIRE', KEYS[1], ARGV[2])
end
-- A client that has changed a key is told of its next change only if it reads it again.
redis.call('GET', KEYS[1])
return 1
