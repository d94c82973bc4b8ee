-- Takes a share of a lock, unless an owner has it alone, or others wait for it. share.lua comes after this.
-- KEYS[1]: the lock; KEYS[2]: the queue, unless nobody is to go before; ARGV[1]: the token;
-- ARGV[2]: milliseconds; ARGV[3]: the process.
-- 0: it is taken, 1: granted, 2: others wait.
-- Others first: the one that waits may be taking the lock just now, and nobody is to come between.
if KEYS[2] then
  local first = redis.call('ZRANGE', KEYS[2], '0', '0')[1]
  -- Each join gives the queue 10 s to live. If none has for 1.5 s, all who are in it are silent.
  local left = first and first ~= ARGV[3] and redis.call('PTTL', KEYS[2]) or 0
  if left == -1 or left > 8500 then
    return 2
  end
end
local kind = redis.call('TYPE', KEYS[1]).ok
local has_others = kind == 'zset'
if kind ~= 'none' and not has_others then
  return 0
end
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local ends = 0
if has_others then
  redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', '(' .. now)
  -- A share that is given back late may be there already, with more time (S10).
  ends = tonumber(redis.call('ZSCORE', KEYS[1], ARGV[1]) or 0)
end
