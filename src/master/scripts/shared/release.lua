-- Releases a read lock, and calls the next process if it was the last one. Uses queue/rule.lua.
-- KEYS[1]: the lock; KEYS[2], KEYS[3]: its queue and calls, unless nobody is to be called;
-- ARGV[1]: the token.
-- Returns 0: it had no share, 1: released, 2: released, and a process is due.
if call_typed('ZREM', KEYS[1], ARGV[1]) ~= 1 then
  return 0
elseif redis.call('EXISTS', unpack(KEYS)) == 0 then
  return 1
end
local last = read_lock_end(KEYS[1])
if last then
  -- This deletes the key if the other shares have expired.
  redis.call('PEXPIREAT', KEYS[1], string.format('%.0f', last))
  if redis.call('EXISTS', KEYS[1]) == 1 then
    return 1
  end
end
-- The share is gone, so an error would be a wrong answer. Waiters that can't be called poll (S19).
local is_allowed, is_due = pcall(function() return KEYS[2] and call_next(KEYS[2], KEYS[3], KEYS[1], 0, call_for_lock, true) end)
return is_allowed and is_due and 2 or 1
