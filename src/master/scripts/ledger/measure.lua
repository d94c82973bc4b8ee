-- Returns the ledger's size in bytes, and 1 if somebody has given it a TTL. It changes nothing.
return {room and size_of_ledger(100) or 0, redis.call('PTTL', ledger) >= 0 and 1 or 0}
