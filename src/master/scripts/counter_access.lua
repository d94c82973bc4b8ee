-- Finds out whether this user may update a fencing counter. It changes nothing.
-- KEYS[1]: a lock; KEYS[2]: its counter; ARGV: commands, as for allowed.lua.
-- Returns 0 if one of them is allowed on the lock but not on the counter, otherwise 1.
redis.call('GET', KEYS[2])
local function is_allowed(line, key)
  local call = {}
  for word in string.gmatch(line, '%S+') do
    call[#call + 1] = word == 'KEY' and key or word
  end
  return redis.acl_check_cmd(unpack(call))
end
-- Before Redis 7 a script can't ask, but a user has the same commands for all keys.
for _, line in ipairs(redis.acl_check_cmd and ARGV or {}) do
  if is_allowed(line, KEYS[1]) and not is_allowed(line, KEYS[2]) then
    return 0
  end
end
return 1
