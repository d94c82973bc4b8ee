-- Sets a committed marker if its key is free, even on a server that is out of memory. The run has
-- happened by now, and would be repeated without the marker.
-- KEYS[1]: the marker; ARGV[1]: its value; ARGV[2]: milliseconds.
-- Replies like SET NX.
if call_typed('GET', KEYS[1]) ~= false then
  return false
end
-- A server that is out of memory allows SET only after another write. This one finds no key.
redis.pcall('PEXPIRE', KEYS[1], ARGV[2])
return redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
