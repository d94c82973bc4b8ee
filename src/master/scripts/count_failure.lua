-- Adds a failure to the record of a run, even on a server that is out of memory. Other data stays.
-- KEYS[1]: the record; ARGV[1]: the token of the job's lock; ARGV[2]: milliseconds.
-- 1: counted, 0: the key has other data.
local old = call_typed('GET', KEYS[1])
local token, count = string.match(old or '', '^(.*)%-failed%-(%d+)$')
if old ~= false and not (token and is_token(token)) then
  return 0
end
-- A server that is out of memory allows SET only after another write.
redis.pcall('PEXPIRE', KEYS[1], ARGV[2])
redis.call('SET', KEYS[1], ARGV[1] .. string.format('-failed-%.0f', (count or 0) + 1), 'PX', ARGV[2])
return 1
