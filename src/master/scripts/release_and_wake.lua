-- Deletes a lock if it still has the owner's token, and wakes the next process. Uses wake.lua.
-- KEYS[1]: the lock; KEYS[2]: its queue; ARGV[1]: the token; ARGV[2]: the owner's process.
-- 0: not the owner's, 1: deleted, 2: deleted, and another process was woken.
local token = call_typed('GET', KEYS[1])
if token == ARGV[1] then
  -- The queue comes first: if the ACL forbids it, the plain release that follows still finds the key.
  local is_woken = wake(KEYS[1], KEYS[2], ARGV[2])
  redis.call('DEL', KEYS[1])
  return is_woken and 2 or 1
end
-- A waiter gives up. Waking the first process in vain, or twice, could cost that process its place.
local first, score = head(KEYS[2])
if not first then
  return 0
elseif first ~= ARGV[2] then
  local was_behind = redis.call('ZREM', KEYS[2], ARGV[2]) == 1
  if score < 0 or was_behind and token then
    return 0
  end
end
wake(KEYS[1], KEYS[2], ARGV[2])
return 0
