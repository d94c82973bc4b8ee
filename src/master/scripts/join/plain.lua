-- Joins a lock's queue, as a rule only if the process must wait. Uses base.lua.
-- ARGV[6]: optional, 1 if the process has missed a turn.

-- More unresponsive processes may be behind the first, so this drops all that are ahead. Live ones
-- get a notification, and join again at their old position.
local function drop_all_ahead(first, score)
  while first and first ~= process do
    redis.call('PUBLISH', first, 'free:' .. lock)
    redis.call('ZREM', queue, first)
    first, score = first_or_own()
  end
  return first, score
end

local first, score = first_or_own()
if score == stale_score then
  first, score = drop_all_ahead(first, score)
end
first, score = drop_gone(first, score)
if not first then
  return false
end

local function arrival()
  local time = redis.call('TIME')
  local micros = time[1] * 1000000 + time[2] - waited * 1000
  -- The score must change with every join, because others take that as the first process's heartbeat.
  return micros == math.abs(score) and micros + 1 or micros
end

-- PUBLISH always comes before ZADD: a process that may not publish stays out of this queue.
if is_available and first == process then
  if score == 0 and ARGV[6] == '1' then
    -- The process must have a place, in case another is faster again.
    redis.call('PUBLISH', process, '')
    enter(arrival())
  end
  return 0
end

local will_wake = notify_holder(first)
if first ~= process and score > 0 and (token == false or is_hold_ending) then
  -- The last holder did not know that others wait.
  score = -score
  redis.call('PUBLISH', first, 'free:' .. lock)
  set_score(first, score)
end
-- A process that sleeps until the hold ends counts as woken. So it stays first, and is told only once.
enter(first == process and is_hold_ending and -arrival() or arrival())
return advise(first, score, will_wake)
