-- Whether the text is [owner:]<process><uuid>.
local function is_token(text)
  return (#text == 44 or #text <= LONGEST_VALUE and string.sub(text, -45, -45) == ':')
    and string.find(text, '^[0-9a-f]+$', -44) and string.find(text, '^[48]...[89ab]', -20)
end

-- If the key is a read lock, returns when its last share ends. Only both ends of the set are
-- checked, to bound the work.
local function read_lock_end(key)
  local last = call_typed('ZRANGE', key, '-1', '-1', 'WITHSCORES') or {}
  return last[1] and is_token(last[1]) and is_token(redis.call('ZRANGE', key, '0', '0')[1])
    and redis.pcall('PTTL', key) ~= -1 and tonumber(last[2])
end
