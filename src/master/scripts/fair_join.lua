-- Runs before join.lua, with the same arguments, for a process that has a fair request.
if head(KEYS[2]) ~= false then
  -- Move the process to the place of its earliest request, so that join.lua judges by that request
  -- who is first, and not by the one that has just had the lock. The requests of a burst arrive
  -- together, but others take an unchanged score for a process that has stopped. So the score's
  -- microseconds count down, and repeat only after 16 s.
  local time = redis.call('TIME')
  local now = time[1] * 1000000 + time[2]
  local arrival = (math.floor(now / 1000) - ARGV[3]) * 1000 + 999 - math.floor(now / 16000) % 1000
  ARGV[3] = (now - arrival) / 1000
  redis.call('ZADD', KEYS[2], string.format('%.0f', arrival), ARGV[1])
  redis.call('PEXPIRE', KEYS[2], string.format('%.0f', ARGV[2] * 10))

  -- If the first process is unresponsive, join.lua would drop all that are ahead. Wake them instead:
  -- nobody passes them until they have joined again, or are found unresponsive together.
  local first, score = head(KEYS[2])
  local token = call_typed('GET', KEYS[1])
  local is_holder = token and first == 'redquorum:' .. string.sub(token, -44, -33)
  if first and score == tonumber(ARGV[5] or '') and not is_holder then
    local entries = redis.call('ZRANGE', KEYS[2], '0', '-1', 'WITHSCORES')
    for index = 1, #entries, 2 do
      local process, place = entries[index], tonumber(entries[index + 1])
      if process == ARGV[1] or not is_process(process) then
        break
      elseif redis.call('PUBLISH', process, 'free:' .. KEYS[1]) > 0 and place > 0 and index > 1 then
        redis.call('ZADD', KEYS[2], string.format('%.0f', -place), process)
      else
        redis.call('ZREM', KEYS[2], process)
      end
    end
  end
  ARGV[5] = nil
end
