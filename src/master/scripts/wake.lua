-- Removes a process from a lock's queue, and wakes the first remaining one. Returns whether one was
-- woken.
-- A woken process stays first, with its score negated, until it has had the lock or joins again.
-- If it has done neither by the next release, it is dropped, unless `again` has it woken once more.
-- The forced release of a minimum hold needs that, because the process may be asleep until its end.
local function wake(lock, queue, leaving, again)
  call_typed('ZREM', queue, leaving)
  while true do
    local first, score = head(queue)
    if not first then
      return false
    end
    if (score > 0 or again) and redis.call('PUBLISH', first, 'free:' .. lock) > 0 then
      redis.call('ZADD', queue, string.format('%.0f', -math.abs(score)), first)
      return true
    end
    redis.call('ZREM', queue, first)
  end
end

-- Takes a process out of the queue when it has no lock to release: it gave up, or was notified too
-- late.
-- `token`: the lock's value; false if there is no key, nil if it is no string. `released`: the
-- token that was to be deleted.
local function leave(lock, queue, leaving, token, released)
  local first, score = head(queue)
  if not first then
    return false
  end
  -- A retried release names no process. If its owner was woken and is still first, that turn is
  -- over all the same. But the release may be that of an attempt that timed out, so a process whose
  -- score is in milliseconds stays: join/fair.lua drops it if it does not react.
  local has_had_turn = score < -1e14 and first == owner_of(released)
  if first ~= leaving and not has_had_turn then
    local was_behind = redis.call('ZREM', queue, leaving) == 1
    -- While the lock is held, the first process is woken only so that it notifies a new holder. If
    -- the holder is this process, the two would notify each other without end.
    local is_needless = was_behind and token ~= false
    if token and leaving == owner_of(token) then
      -- But the first process must learn when a minimum hold ends.
      is_needless = not is_min_hold(token)
    end
    -- Waking the first process twice would cost it its place.
    if score < 0 or is_needless then
      return false
    end
  end
  return wake(lock, queue, leaving)
end
