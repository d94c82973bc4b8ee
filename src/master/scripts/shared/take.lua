-- Acquires a share of a read lock, unless the lock is held exclusively or others wait for it.
-- share.lua comes after this.
-- KEYS[1]: the lock; KEYS[2]: the queue, omitted to ignore waiters; ARGV[1]: the token;
-- ARGV[2]: milliseconds; ARGV[3]: the process.
-- Returns 0: held exclusively or not a lock, 1: granted, 2: others wait.
local is_used = redis.call('EXISTS', unpack(KEYS)) > 0
-- Check the queue first, even if the lock is free: a waiter may be acquiring it just now, and must
-- not be overtaken.
if is_used and KEYS[2] then
  local first = head(KEYS[2])
  -- Each join sets the queue's TTL to ten poll intervals. If nobody has joined for 1.5 intervals,
  -- all its members are unresponsive.
  local left = first and first ~= ARGV[3] and redis.call('PTTL', KEYS[2]) or 0
  if left == -1 or left > (10 - 1.5) * POLL_INTERVAL then
    return 2
  end
end
local kind = is_used and redis.call('TYPE', KEYS[1]).ok or 'none'
local last = kind == 'none' and 0 or read_lock_end(KEYS[1])
if not last then
  return 0
end
local now = millis()
local ends = 0
if kind ~= 'none' then
  local expired = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', '(' .. now)
  for _, member in ipairs(expired) do
    if not is_token(member) then
      return 0
    end
  end
  -- After any write, a server that is out of memory would grant the rest of a batch.
  if expired[1] then
    redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', '(' .. now)
  end
  -- A late repair may find its share already there, with a later expiry, which must not be
  -- shortened (S10).
  ends = tonumber(redis.call('ZSCORE', KEYS[1], ARGV[1]) or 0)
end
