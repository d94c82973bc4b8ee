-- Deletes a permit if it still has the holder's token, and offers it to the next process. Uses
-- wake.lua and offer.lua.
-- KEYS[1]: the permit; KEYS[2]: the queue of those who wait for it by name; KEYS[3]: the
-- semaphore's queue; KEYS[4]: the reservations; ARGV[1]: the token; ARGV[2]: the process;
-- ARGV[3]: 1 if the process leaves the semaphore's queue.
-- Returns 0: not the holder's, 1: deleted, 2: deleted, and a process was woken.
if ARGV[3] == '1' then
  call_typed('ZREM', KEYS[3], ARGV[2])
end
local token = call_typed('GET', KEYS[1])
local is_woken = token == ARGV[1] and wake(KEYS[1], KEYS[2], ARGV[2], is_min_hold(token))
if token ~= ARGV[1] then
  leave(KEYS[1], KEYS[2], ARGV[2], token, ARGV[1])
end
if token ~= false and token ~= ARGV[1] then
  -- The other token may be a dead client's, while a quorum has just freed the permit. A token of
  -- zeros frees nothing: it only passes an offer on.
  if token and string.find(ARGV[1], '[^0]') then
    offer(KEYS[1], KEYS[3], KEYS[4])
  end
  return 0
end
if offer(KEYS[1], KEYS[3], KEYS[4]) then
  is_woken = true
else
  call_typed('ZREM', KEYS[4], KEYS[1])
end
if not token then
  return 0
end
redis.call('DEL', KEYS[1])
return is_woken and 2 or 1
