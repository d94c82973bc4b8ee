-- Deletes a lock if it still has the holder's token, and wakes the next process. Uses wake.lua.
-- KEYS[1]: the lock; KEYS[2]: its queue; ARGV[1]: the token; ARGV[2]: the holder's process.
-- Returns 0: not the holder's, 1: deleted, 2: deleted, and another process was woken.
local token = call_typed('GET', KEYS[1])
if token == ARGV[1] then
  -- The queue comes first: if the ACL forbids it, the plain release that follows still finds the
  -- key.
  local is_woken = wake(KEYS[1], KEYS[2], ARGV[2], is_min_hold(token))
  redis.call('DEL', KEYS[1])
  return is_woken and 2 or 1
end
leave(KEYS[1], KEYS[2], ARGV[2], token, ARGV[1])
return 0
