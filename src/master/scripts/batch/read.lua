-- What batch/plain.lua and batch/ledger.lua share. Each runs one action for many exclusive locks.
-- KEYS: the locks, each once; ARGV[i]: the token for KEYS[i]; then the action and its milliseconds.
-- They return one character for each lock: 1 if it had or got the token, else 0. A '!' follows if this
-- server or user lacks MGET or PEXPIRE GT: the work is done, but single commands are cheaper here.
local action, millis = ARGV[#KEYS + 1], ARGV[#KEYS + 2]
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
