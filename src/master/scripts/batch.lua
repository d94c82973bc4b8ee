-- Releases, extends or checks many exclusive locks in one call.
-- KEYS: the locks, each once; ARGV[i]: the token for KEYS[i];
-- the last of ARGV: 'release', 'check', or the milliseconds of an extension.
-- Returns one character for each lock: 1 if it had the token, else 0. A '!' follows if this server
-- or user lacks MGET or PEXPIRE GT: the work is done, but single commands are cheaper here.
local action = ARGV[#ARGV]
local is_slow = false

-- Up to Redis 7.0, each read in a script tracks all of its KEYS. So many reads take quadratic time.
local function read()
  local values = redis.pcall('MGET', unpack(KEYS))
  if values.err then
    is_slow, values = true, {}
    for i, key in ipairs(KEYS) do
      values[i] = redis.pcall('GET', key)
      if type(values[i]) == 'table' and not string.find(values[i].err, '^%-?WRONGTYPE') then
        error(values[i].err)
      end
    end
  end
  return values
end

-- Never shortens a key (S10).
local function extend(key, millis)
  if type(redis.pcall('PEXPIRE', key, millis, 'GT')) == 'table' then
    is_slow = true
    local left = redis.call('PTTL', key)
    if left >= 0 and left < tonumber(millis) then
      redis.call('PEXPIRE', key, millis)
    end
  end
end

local results, held = {}, {}
for i, value in ipairs(read()) do
  if value == ARGV[i] then
    results[i], held[#held + 1] = '1', KEYS[i]
  else
    results[i] = '0'
  end
end
if action == 'release' then
  if held[1] then
    redis.call('DEL', unpack(held))
  end
elseif action ~= 'check' then
  for _, key in ipairs(held) do
    extend(key, action)
  end
  -- A write ends the tracking of a key, so read the keys again to get the next invalidation.
  read()
end
return table.concat(results) .. (is_slow and '!' or '')
