-- Acquires a free lock, and increments its fencing counter.
-- KEYS[1]: the lock; KEYS[2]: its counter; ARGV[1]: the token; ARGV[2], ARGV[3]: the TTLs of lock
-- and counter in milliseconds; ARGV[4]: this server's generation, which changes with each restart.
-- Returns the count, nil if the lock is held, or an error if the counter can't be incremented.
-- The counter is a hash with one field, generation => count. The lock is set last, so a failure
-- acquires nothing. It may leave the field incremented, or created at 1, which the next call treats
-- as new.
if redis.call('EXISTS', KEYS[1]) == 1 then
  return false
end
-- Nothing is written to a hash that is no counter (S21). A counter's fields are replication ids or
-- run ids, and one of them is this generation's or has a count that began at the clock.
local counter = redis.call('HGETALL', KEYS[2])
local is_counter = #counter == 0
for index = 1, #counter, 2 do
  local field, value = counter[index], tonumber(string.match(counter[index + 1], '^%-?%d+$') or '')
  if not value or field ~= ARGV[4] and (#field ~= #ARGV[4] and #field ~= 40 or string.find(field, '%W')) then
    is_counter = false
    break
  end
  is_counter = is_counter or field == ARGV[4] or value >= 1e15
end
if not is_counter then
  return redis.error_reply('COUNTER of fencing tokens: its key holds other data')
end
local count = redis.call('HINCRBY', KEYS[2], ARGV[4], '1')
local is_new = count < 1e15
if is_new then
  -- Counters start at the time in microseconds, so a count below 10^15 is new for this generation.
  -- Starting at the clock puts it above any count that was lost or rolled back.
  local now = redis.call('TIME')
  count = now[1] * 1000000 + now[2]
  for value = 2, #counter, 2 do
    count = math.max(count, counter[value] + 1)
  end
end
if count >= 2 ^ 53 then
  return redis.error_reply('COUNTER of fencing tokens: the count is not below 2^53')
end
if is_new then
  -- HINCRBY and not HSET: the ACL has allowed it above, so it can't be refused after the DEL and
  -- lose the count.
  redis.call('DEL', KEYS[2])
  redis.call('HINCRBY', KEYS[2], ARGV[4], string.format('%.0f', count))
end
redis.call('PEXPIRE', KEYS[2], ARGV[3])
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return count
