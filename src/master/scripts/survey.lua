-- Reads those of KEYS that may be locks or queues. An application's other values stay on the server.
-- Returns {key, 1 for a sorted set, {{token, milliseconds left}, ...}} for each. The "tokens" of a queue are its processes.
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local digits = string.rep('%x', 32)

local function may_be_token(text)
  return #text <= 128 and string.find(text, digits)
end

local function members(key)
  local first = redis.pcall('ZRANGE', key, '0', '0')
  if first.err and not string.find(first.err, 'WRONGTYPE') then
    error(first.err)
  end
  local found = {}
  local is_queue = first[1] and string.find(first[1], '^redquorum:') and not may_be_token(first[1])
  if is_queue or first[1] and may_be_token(first[1]) then
    local all = redis.call('ZRANGE', key, '0', '-1', 'WITHSCORES')
    for index = 1, #all, 2 do
      local left = is_queue and 0 or all[index + 1] - now
      if left >= 0 and left < 2 ^ 53 then
        table.insert(found, {all[index], left})
      end
    end
  end
  return found
end

local entries = {}
for _, key in ipairs(KEYS) do
  -- Every lock and every queue has an expiry.
  local left = redis.call('PTTL', key)
  if left >= 0 then
    local value = redis.pcall('GET', key)
    local found = {}
    if type(value) ~= 'string' then
      found = members(key)
    elseif may_be_token(value) then
      found = {{value, math.min(left, 2 ^ 53)}}
    end
    if found[1] then
      table.insert(entries, {key, type(value) == 'string' and 0 or 1, found})
    end
  end
end
return entries
