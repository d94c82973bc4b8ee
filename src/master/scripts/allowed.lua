-- Finds out which commands the server knows and allows this user. It changes nothing.
-- KEYS[1]: a key that does not exist; ARGV: one command each, with its arguments, in which KEY
-- stands for that key.
-- Returns each command's error, or an empty string.
local errors = {}
for index, line in ipairs(ARGV) do
  local call = {}
  for word in string.gmatch(line, '%S+') do
    call[#call + 1] = word == 'KEY' and KEYS[1] or word
  end
  -- From Redis 7 on, a script can ask without an entry in the ACL LOG.
  local can_ask, is_allowed = pcall(function() return redis.acl_check_cmd(unpack(call)) end)
  if can_ask then
    errors[index] = is_allowed and '' or 'NOPERM'
  else
    local reply = redis.pcall(unpack(call))
    errors[index] = type(reply) == 'table' and reply.err or ''
  end
end
return errors
