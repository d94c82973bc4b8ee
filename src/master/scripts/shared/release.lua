-- Releases a read lock, and wakes the next process if it was the last one. Uses wake.lua.
-- KEYS[1]: the lock; KEYS[2]: its queue, unless nobody is to be woken; ARGV[1]: the token;
-- ARGV[2]: the process.
-- Returns 0: it had no share, 1: released, 2: released, and another process was woken.
-- Releasing a share that was refused here wakes nobody, because a process that was already woken
-- may be acquiring the lock.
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
-- A reader also wakes the next process when it acquires. That one may not have had time to react.
-- The share is gone, so an error would be a wrong answer. Waiters that can't be woken poll (S19).
local is_allowed, is_woken = pcall(function() return KEYS[2] and wake(KEYS[1], KEYS[2], ARGV[2], true) end)
return is_allowed and is_woken and 2 or 1
