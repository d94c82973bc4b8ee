-- Gives one holder of a shared lock its time. shared/take.lua or shared/extend.lua comes before this.
-- KEYS[1]: the lock, a sorted set of the holders' tokens by the time at which the share of each ends;
-- ARGV[1]: the token; ARGV[2]: milliseconds; now: the server's clock; ends: when its share ends so far;
-- last: when the last share ends so far.
-- Servers take no time that is much later.
ends = math.max(ends, math.min(now + ARGV[2], 2 ^ 52))
-- A server takes longer to write a number than a text.
redis.call('ZADD', KEYS[1], string.format('%.0f', ends), ARGV[1])
-- The key lives for as long as the last of its holders.
redis.call('PEXPIREAT', KEYS[1], string.format('%.0f', math.max(ends, last)))
return 1
