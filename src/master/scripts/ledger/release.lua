-- Runs a script that replies 1 or 2 if it has deleted the lock KEYS[1], and removes the lock's copy.
local function release_lock(script)
  restore()
  local reply = script()
  if reply == 1 or reply == 2 then
    forget(find(stem_of(KEYS[1])))
  end
  return reply
end
