-- The actions 'release', 'extend' and 'check', on a server that evicts nothing.

-- Never shortens a key (S10).
local function extend(key)
  if type(redis.pcall('PEXPIRE', key, millis, 'GT')) == 'table' then
    is_slow = true
    local left = redis.call('PTTL', key)
    if left >= 0 and left < tonumber(millis) then
      redis.call('PEXPIRE', key, millis)
    end
  end
end

local results, held = {}, {}
for i, value in ipairs(read()) do
  if value == ARGV[i] then
    results[i], held[#held + 1] = '1', KEYS[i]
  else
    results[i] = '0'
  end
end
if action == 'release' then
  if held[1] then
    redis.call('DEL', unpack(held))
  end
elseif action == 'extend' then
  for _, key in ipairs(held) do
    extend(key)
  end
  -- A write ends the tracking of a key, so read the keys again to get the next invalidation.
  read()
end
return table.concat(results) .. (is_slow and '!' or '')
