-- Takes a process out of a lock's queue, and wakes the first one that is left. Returns whether one was woken.
-- A woken process stays first, with its score negated, until it has had the lock or joins again.
-- If it has done neither by the next release, it is dropped, unless `again` has it woken once more.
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
