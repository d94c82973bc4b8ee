-- Like change_lock, for take_fenced.lua and raise.lua. A counter that is missing starts again at the
-- clock. So it needs a copy only while a master whose clock is ahead has raised it above this clock.
local function change_fenced(script)
  local stem = stem_of(KEYS[2])
  local _, known = restore(KEYS[2])
  local reply = change_lock(script, ARGV[1])
  local count = reply == 1 and tonumber(ARGV[2]) or tonumber(reply)
  local now = count and micros()
  if count and count > now then
    forget(known or find(stem))
    record(stem .. 'c' .. ARGV[4] .. string.format(' %.0f', count) .. as_expiry(math.floor(count / 1000) + 1), now)
  end
  return reply
end
