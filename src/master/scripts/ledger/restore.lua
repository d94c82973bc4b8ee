-- A server that is out of memory allows a script to add data only after another write.
local function allow_writes()
  redis.call('ZREM', ledger, '')
end

-- Puts the key back if it is missing, and has copies that have not expired. Returns its PTTL, and
-- its copies if it was missing.
local function restore(key)
  local left = redis.call('PTTL', key)
  if left ~= -2 then
    return left
  end
  local stem = stem_of(key)
  local copies = find(stem)
  local now = copies[1] and micros()
  for _, copy in ipairs(copies) do
    local kind, value, ends = parse(copy, stem)
    local life = ends - math.floor(now / 1000)
    local generation, count = string.match(kind == 'c' and value or '', '^(.*) (%d+)$')
    if life >= 0 and (not count or tonumber(count) > now) then
      allow_writes()
      if kind == 'x' then
        redis.call('SET', key, value)
      elseif kind == 's' then
        redis.call('ZADD', key, string.format('%.0f', ends), value)
      else
        redis.call('HINCRBY', key, generation, count)
      end
      left = math.max(left, life, 1)
      redis.call('PEXPIRE', key, string.format('%.0f', left))
    end
  end
  return left, copies
end

local function restore_keys(first, last)
  for index = first, last do
    restore(KEYS[index])
  end
end
