-- SET NX as a script, so that the ledger is consulted in the same step. It knows the new value and
-- its TTL, and so saves two of the commands of change_lock.
-- KEYS[1]: the lock; ARGV[1]: the token; ARGV[2]: milliseconds.
local _, known, is_taken = restore()
local reply = not is_taken and redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2])
if reply then
  -- The clock is read after the SET, so the copy does not expire before the key.
  local stem, now = stem_of(KEYS[1]), micros()
  forget(known or find(stem))
  record(stem .. 'x' .. ARGV[1] .. as_expiry(math.floor(now / 1000) + ARGV[2]), now)
end
return reply
