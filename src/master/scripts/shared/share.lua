-- Sets the expiry of one holder's share of a read lock. shared/take.lua or shared/extend.lua comes
-- before this.
-- KEYS[1]: the lock, a sorted set of tokens scored by expiry; ARGV[1]: the token;
-- ARGV[2]: milliseconds.
-- From the preceding file: `now`, the server's clock; `ends`, this share's expiry; `last`, the
-- latest expiry of any share.
-- The cap is needed because servers reject much later times.
ends = math.max(ends, math.min(now + ARGV[2], 2 ^ 52))
-- Formatting the number here is faster than letting the server convert it.
redis.call('ZADD', KEYS[1], string.format('%.0f', ends), ARGV[1])
-- The key lives for as long as the last of its holders.
redis.call('PEXPIREAT', KEYS[1], string.format('%.0f', math.max(ends, last)))
return 1
