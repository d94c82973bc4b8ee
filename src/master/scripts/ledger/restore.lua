-- Puts the exclusive lock or the marker KEYS[1] back if it is missing, and its copy has the caller's
-- token ARGV[1]. Another holder's key stays missing, because a full server would only evict it again.
-- Returns the key's PTTL; its copies if it was missing; and whether another holder has it.
local function restore()
  local key = KEYS[1]
  local left = redis.call('PTTL', key)
  if left ~= -2 then
    return left
  end
  local live, copies = live_copies(key, 1)
  local copy = live[1]
  if copy and copy.kind == 'x' and copy.value == ARGV[1] then
    left = math.max(copy.life, 1)
    allow_writes()
    redis.call('SET', key, copy.value, 'PX', string.format('%.0f', left))
    return left, copies
  end
  return left, copies, copy ~= nil
end
