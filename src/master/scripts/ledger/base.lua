-- The ledger has a copy of each lock and marker, on a server that can evict keys. It has no TTL,
-- so a `volatile-*` policy never evicts it. src/format/ledger.rs describes its members.
-- A script that uses it has one more key, the ledger, and one more argument: the birth that the
-- ledger must have, or an empty string.
local ledger, birth = table.remove(KEYS), table.remove(ARGV)
if birth ~= '' and redis.call('ZRANGE', ledger, '0', '0')[1] ~= birth then
  return redis.error_reply('EMPTIED the server has lost its ledger of locks')
end

local function micros()
  local time = redis.call('TIME')
  return time[1] * 1000000 + time[2]
end

-- How the copies of this key begin.
local function stem_of(key)
  return 'k' .. #key .. ':' .. key
end

local function find(stem)
  return redis.call('ZRANGE', ledger, '[' .. stem, '(' .. stem .. '~', 'BYLEX')
end

-- A copy's kind, its value, and its expiry in Unix milliseconds.
local function parse(copy, stem)
  return string.sub(copy, #stem + 1, #stem + 1), string.sub(copy, #stem + 2, -17), tonumber(string.sub(copy, -16))
end
