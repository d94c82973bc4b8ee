-- Waiters join again after this many milliseconds (src/settings/timing.rs).
local POLL_INTERVAL = 1000

local function is_process(text)
  return #text == 22 and string.find(text, '^redquorum:%x+$')
end

-- The first process in a queue, and its score. nil: the queue is empty. false: the key is no queue.
local function head(queue)
  local first = call_typed('ZRANGE', queue, '0', '0', 'WITHSCORES')
  if first and not first[1] then
    return nil
  elseif first and is_process(first[1]) then
    return first[1], tonumber(first[2])
  end
  return false
end
