-- Removes expired copies, and fails unless the server allows all commands that the ledger needs.
sweep(micros(), '256')
redis.call('PTTL', ledger)
redis.call('ZREM', ledger, '')
return redis.call('ZADD', ledger, 'XX', '0', '')
