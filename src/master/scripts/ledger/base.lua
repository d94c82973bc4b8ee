-- The ledger has a copy of each lock and marker, on a server that can evict keys. It has no TTL,
-- so a `volatile-*` policy never evicts it. src/format/ledger.rs describes its members.
-- A script that uses it has one more key, the ledger, and three more arguments:
--   birth: the birth that the ledger must have, or an empty string;
--   room: the size in bytes up to which the ledger gets further copies, or an empty string for no
--     limit. It is 0 on a server that no longer evicts, where copies are only heeded and removed;
--   1 if the server is older than Redis 6.2, or else 0.
local ledger, is_before_6_2 = table.remove(KEYS), table.remove(ARGV) == '1'
local room = tonumber(table.remove(ARGV))
local birth = table.remove(ARGV)
if birth ~= '' and redis.call('ZRANGE', ledger, '0', '0')[1] ~= birth then
  return redis.error_reply('EMPTIED the server has lost its ledger of locks')
end

local function micros()
  local time = redis.call('TIME')
  return time[1] * 1000000 + time[2]
end

-- The members between two bounds. A LIMIT may follow.
local function range(from, to, ...)
  if is_before_6_2 then
    return redis.call('ZRANGEBYLEX', ledger, from, to, ...)
  end
  return redis.call('ZRANGE', ledger, from, to, 'BYLEX', ...)
end
