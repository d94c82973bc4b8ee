-- The actions 'take', 'release', 'extend' and 'check', on a server whose locks get copies. The birth,
-- the clock and each change of the ledger cost one command for all locks.
local stems, results, done, added, removed = {}, {}, {}, {}, {}

local function remove(copies)
  for _, copy in ipairs(copies) do
    removed[#removed + 1], removed[#removed + 2] = copy, reminder_of(copy)
  end
end

-- `lives` has the milliseconds that each key has left. The clock is read after the keys were written,
-- so no copy expires before its key.
local function copy_done(lives)
  local now, life, expiry = micros(), nil, nil
  for _, index in ipairs(done) do
    if lives[index] ~= life then
      life = lives[index]
      expiry = as_expiry(math.floor(now / 1000) + life)
    end
    local copy, last = stems[index] .. 'x' .. ARGV[index] .. expiry, #added
    added[last + 1], added[last + 2], added[last + 3], added[last + 4] = '0', copy, '0', 't' .. expiry .. copy
  end
  -- As for single commands, the ledger can shrink four times as fast as it grows.
  if now % 8 < #done then
    sweep(now, math.max(32, 4 * #done))
  end
end

-- The first write is a SET, which a full server refuses as it would each single one.
local function take()
  local lives = {}
  for index, key in ipairs(KEYS) do
    -- As a rule there is no copy, which is the cheapest to find out.
    local copies = range('[' .. stems[index], '(' .. stems[index] .. '~', 'LIMIT', '0', '1')
    local live = copies
    if copies[1] then
      live, copies = live_copies(key, 1)
    end
    if not live[1] and redis.call('SET', key, ARGV[index], 'NX', 'PX', millis) then
      results[index], done[#done + 1], lives[index] = '1', index, millis
      remove(copies)
    end
  end
  return lives
end

-- Calls `visit` for each lock that has its token. For an evicted one, it also passes the copy.
local function for_each_held(visit)
  for index, value in ipairs(read()) do
    local key, copy = KEYS[index], nil
    if not value and redis.call('PTTL', key) == -2 then
      copy = live_copies(key, 1)[1]
      value = copy and copy.kind == 'x' and copy.value
    end
    if value == ARGV[index] then
      results[index] = '1'
      visit(index, key, copy)
    end
  end
end

local function release()
  local keys = {}
  for_each_held(function(index, key)
    keys[#keys + 1] = key
    remove(find(stems[index]))
  end)
  if keys[1] then
    redis.call('DEL', unpack(keys))
  end
end

-- Never shortens a key (S10), and puts an evicted one back.
local function extend()
  local lives = {}
  for_each_held(function(index, key, copy)
    local left = copy and copy.life or redis.call('PTTL', key)
    if left < 0 then
      return
    end
    done[#done + 1], lives[index] = index, math.max(left, tonumber(millis))
    if copy then
      allow_writes()
      redis.call('SET', key, ARGV[index], 'PX', string.format('%.0f', lives[index]))
    elseif left < lives[index] then
      redis.call('PEXPIRE', key, millis)
    end
    remove(find(stems[index]))
  end)
  -- A write ends the tracking of a key, so read the keys again to get the next invalidation.
  read()
  return lives
end

for index, key in ipairs(KEYS) do
  stems[index], results[index] = stem_of(key), '0'
end
local lives
if action == 'take' then
  lives = take()
elseif action == 'extend' then
  lives = extend()
elseif action == 'release' then
  release()
else
  for_each_held(function() end)
end
if removed[1] or action == 'extend' and done[1] then
  -- Even an empty removal lets a full server add the copies.
  redis.call('ZREM', ledger, '', unpack(removed))
end
if done[1] then
  copy_done(lives)
  redis.call('ZADD', ledger, unpack(added))
end
return table.concat(results) .. (is_slow and '!' or '')
