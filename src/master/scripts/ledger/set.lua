-- SET NX as a script, so that the ledger can be consulted in the same step.
-- KEYS[1]: the lock; ARGV[1]: the token; ARGV[2]: milliseconds.
return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2])
