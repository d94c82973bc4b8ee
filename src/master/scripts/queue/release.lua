-- Deletes a lock if it still has the holder's token, takes a process out of the queue, and calls the
-- next. A process that has no lock to release sends a token of zeros. Uses rule.lua.
-- KEYS[1]: the lock; KEYS[2], KEYS[3]: its queue and calls; for a permit, KEYS[4] and KEYS[5] are
-- those of its semaphore. ARGV[1]: the token; ARGV[2]: the process.
-- Returns 0: not the holder's, 1: deleted, 2: deleted, and another process is due.
local key, process = KEYS[1], ARGV[2]
local token = call_typed('GET', key)
-- GET gives false for a missing key, and call_typed gives nil for another type.
local state = token and HELD or token == false and FREE or SHARED
local copy = state == FREE and evicted(key, 1)[1]
if copy then
  state, token = copy.kind == 'x' and HELD or SHARED, copy.value
end
local is_own, has_no_lock = state == HELD and token == ARGV[1], not string.find(ARGV[1], '[^0]')

-- `rule` says who is due if the key is free.
local function pass_on(queue, calls, number, rule)
  local is_lock = rule == call_for_lock
  if is_own or state == FREE then
    return call_next(queue, calls, key, number, rule, is_own, process)
  elseif not has_no_lock then
    return false
  elseif state == SHARED then
    return is_lock and (copy or read_lock_end(key)) and call_next(queue, calls, key, 0, call_readers, false, process)
  end
  -- A process has left while the key is held. If that is a minimum hold or another library's lock, no
  -- call will come. Only the first process watches such a key, and it may have just become first.
  local first = (is_min_hold(token) or not is_token(token)) and head(queue)
  if first then
    local left = is_lock and is_min_hold(token) and (copy and copy.life or redis.call('PTTL', key))
    tell(first, left and 'hold' .. left + 1 .. ':' or 'join:', key)
  end
  return false
end

-- The queues come first: if the ACL forbids them, the plain release that follows still finds the key.
-- A repeated release names no process. It must not write, or a master that refuses writes would
-- reject it until the lock's TTL has passed.
if process ~= 'redquorum:000000000000' then
  remove(KEYS[2], KEYS[3], process)
end
local is_another_due = pass_on(KEYS[2], KEYS[3], 0, call_for_lock)
if KEYS[4] then
  -- The holder of a permit has left the semaphore's queue, and may have joined for another task.
  if has_no_lock then
    remove(KEYS[4], KEYS[5], process)
  end
  is_another_due = pass_on(KEYS[4], KEYS[5], tonumber(string.match(key, '%d+$')), call_for_permits) or is_another_due
end
if not is_own then
  return 0
end
redis.call('DEL', key)
return is_another_due and 2 or 1
