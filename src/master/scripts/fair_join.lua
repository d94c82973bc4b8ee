-- Runs before join.lua, with the same arguments, for a process that has a fair request.
local function keep_order(lock, queue, own)
  -- If either key is an application's, write nothing. join.lua finds the same, and refuses (S21).
  local left = redis.call('PTTL', lock)
  local token = left >= 0 and call_typed('GET', lock)
  local is_data = left == -1 or token == nil and not read_lock_end(lock) or token and #token > LONGEST_VALUE
  if is_data or head(queue) == false then
    return
  end
  local time = redis.call('TIME')
  local now = time[1] * 1000000 + time[2]
  local millis = math.floor(now / 1000)

  -- Move the process to the place of its earliest request, so that join.lua judges by that request
  -- who is first, and not by the one that has just had the lock. The requests of a burst arrive
  -- together, but others take an unchanged score for a process that has stopped. So the score's
  -- microseconds count down, and repeat only after 16 s.
  local arrival = (millis - ARGV[3]) * 1000 + 999 - math.floor(millis / 16) % 1000
  ARGV[3] = (now - arrival) / 1000
  redis.call('ZADD', queue, string.format('%.0f', arrival), own)
  redis.call('PEXPIRE', queue, string.format('%.0f', ARGV[2] * 10))

  -- Wakes a process, or drops it if it is gone. Its score becomes minus the time in milliseconds, so
  -- that even a request with a short wait can tell for how long the process has not reacted.
  local function call(process, score)
    if redis.call('PUBLISH', process, score > 0 and 'free:' .. lock or '') > 0 then
      redis.call('ZADD', queue, string.format('%.0f', -millis), process)
    else
      redis.call('ZREM', queue, process)
    end
  end
  local function was_called(score)
    return score < 0 and -score < 2 * millis
  end
  local first, score = head(queue)
  while token == false and first and first ~= own and not was_called(score) do
    call(first, score)
    first, score = head(queue)
  end

  -- If the first process is unresponsive, join.lua would drop all that are ahead. Call them instead:
  -- nobody passes them until they have joined again, or are found unresponsive together. The limit
  -- is the longest reaction time that a waiter allows (src/waiting/waiter.rs).
  local is_late = token == false and first and score < 0 and millis + score > 400
  local is_holder = token and first == 'redquorum:' .. string.sub(token, -44, -33)
  if is_late or first and score == tonumber(ARGV[5] or '') and not is_holder then
    local entries = redis.call('ZRANGE', queue, '0', '-1', 'WITHSCORES')
    for index = 1, #entries, 2 do
      local process, place = entries[index], tonumber(entries[index + 1])
      if process == own or not is_process(process) then
        break
      elseif index > 1 and place > 0 then
        call(process, place)
      else
        redis.call('PUBLISH', process, 'free:' .. lock)
        redis.call('ZREM', queue, process)
      end
    end
  end
  ARGV[5] = nil
end
keep_order(KEYS[1], KEYS[2], ARGV[1])
