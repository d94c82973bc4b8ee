-- Removes expired copies, and fails unless the server allows all commands that the ledger needs.
-- ARGV[1]: how many copies to remove at most. With 0, the script changes nothing.
-- Returns how many it has removed.
local count = sweep(micros(), ARGV[1])
if redis.call('PTTL', ledger) >= 0 and ARGV[1] ~= '0' then
  -- With a TTL the ledger would expire, or be evicted. If the ACL forbids this, a health check warns.
  redis.pcall('PERSIST', ledger)
end
redis.call('ZREM', ledger, '')
redis.call('ZADD', ledger, 'XX', '0', '')
return count
