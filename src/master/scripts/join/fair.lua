-- Joins a lock's queue for a process that has a fair request. Uses base.lua.
-- ARGV[6]: the milliseconds in which a woken process must react; ARGV[7]: optional, this server's
-- time when the join was sent, in milliseconds modulo 2^32.
-- Unless it is nil, the reply is a pair: this server's time in milliseconds, and what base.lua lists.
local reaction_time, sent_at = tonumber(ARGV[6]), tonumber(ARGV[7] or '')
-- What a busy machine may add to any round trip, in milliseconds (src/settings/timing.rs).
local SCHEDULING_DELAY = 10
local time = redis.call('TIME')
local millis = time[1] * 1000 + math.floor(time[2] / 1000)

-- For how many milliseconds this join was held up. A very long time means that the client's estimate
-- is ahead, or that this clock was set.
local held_up = sent_at and (millis - sent_at) % 2 ^ 32 or 0
held_up = held_up < 10 * interval and held_up or 0

-- The score of the process's earliest request. A join that was held up must not move it back.
local function arrival()
  local began = millis - waited - held_up
  -- The requests of a burst arrive together, but others take an unchanged score for a process that
  -- has stopped. So the score's microseconds count down, and repeat only after 16 s.
  return began * 1000 + 999 - math.floor(millis / 16) % 1000
end

-- A called process's score is minus the time in milliseconds, so that even a request with a short
-- wait can tell for how long it has not reacted. The score is odd if the call was a repeated one.
local called = millis % 2 - millis

-- Wakes a process, or drops it if it is gone.
local function call(member, score, is_repeated)
  if redis.call('PUBLISH', member, (score > 0 or is_repeated) and 'free:' .. lock or '') > 0 then
    set_score(member, is_repeated and called - 1 or called)
  else
    redis.call('ZREM', queue, member)
  end
end

local function was_called(score)
  return score < 0 and -score < 2 * millis
end

-- Drops the processes ahead that have not reacted, and calls the others ahead. Nobody passes those
-- until they have joined again, or are found unresponsive together.
local function pass_unresponsive()
  local entries = redis.call('ZRANGE', queue, '0', '-1', 'WITHSCORES')
  for index = 1, #entries, 2 do
    local member, score = entries[index], tonumber(entries[index + 1])
    if member == process or not is_process(member) then
      break
    elseif index > 1 and score > 0 then
      call(member, score)
    else
      redis.call('PUBLISH', member, 'free:' .. lock)
      redis.call('ZREM', queue, member)
    end
  end
end

local was_first = head(queue)
if was_first == false then
  return false
end
-- This comes first, so that the process is judged by its earliest request, and not by the one that
-- has just had the lock.
enter(arrival())

-- A process that has become first must look at the key even if there is one. It may be a minimum
-- hold, or a leftover that only this master has. One that passed the holder has not seen its hold.
local must_look = token == false or was_first == process or is_hold_ending and holder == process
local first, score = first_or_own()
while must_look and first and first ~= process and not was_called(score) do
  call(first, score)
  first, score = first_or_own()
end

local is_late = token == false and score < 0 and millis + score > reaction_time
if first and first ~= holder and (is_late or score == stale_score) then
  -- After a stall, the first process gets its time to react again. A join that was sent near the end
  -- of the stall is held up only a little, but on a slow server all joins are. So that counts once.
  local was_repeated = was_called(score) and score % 2 == 1
  if held_up < (was_repeated and reaction_time or SCHEDULING_DELAY) then
    pass_unresponsive()
  elseif first ~= process then
    call(first, score, true)
  end
end
first, score = drop_gone(first_or_own())
if not first then
  return false
elseif is_available and first == process then
  return {millis, 0}
elseif token == false and score > 0 then
  call(first, score)
  score = called
end
return {millis, advise(first, score, notify_holder(first))}
