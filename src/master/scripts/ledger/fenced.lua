-- Puts the counter KEYS[2] back if it is missing, and its copy is still ahead of the clock.
local function restore_counter()
  local copy = redis.call('PTTL', KEYS[2]) == -2 and live_copies(KEYS[2], 1)[1]
  local generation, count = string.match(copy and copy.kind == 'c' and copy.value or '', '^(.*) (%d+)$')
  if count and tonumber(count) > micros() then
    allow_writes()
    redis.call('HINCRBY', KEYS[2], generation, count)
    redis.call('PEXPIRE', KEYS[2], string.format('%.0f', math.max(copy.life, 1)))
  end
end

-- Like change_lock, for take_fenced.lua and raise.lua. A counter that is missing starts again at the
-- clock. So it needs a copy only while a master whose clock is ahead has raised it above this clock.
local function change_fenced(script)
  restore_counter()
  local reply = change_lock(script, ARGV[1])
  local count = reply == 1 and tonumber(ARGV[2]) or tonumber(reply)
  local now = count and micros()
  if count and count > now then
    local stem = stem_of(KEYS[2])
    forget(find(stem))
    record(stem .. 'c' .. ARGV[4] .. string.format(' %.0f', count) .. as_expiry(math.floor(count / 1000) + 1), now)
  end
  return reply
end
