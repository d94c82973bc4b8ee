-- Reads locks and queues. The work is bounded, so the reply may cover only the first of the keys.
-- KEYS: the keys; ARGV[1], ARGV[2]: the first and last rank to read of a sorted set.
-- Returns {the time in milliseconds, rows}. A row is {kind, milliseconds left, the value or the
-- members and scores}.
local FREE, DATA, NO_EXPIRY, STRING, SHARES, QUEUE = {0, 0, {}}, {1, 0, {}}, {5, 0, {}}, 2, 3, 4
-- The kinds of a string and of shares that were evicted, and are read from the ledger.
local COPIED_STRING, COPIED_SHARES = 6, 7
-- In bytes. A member of a set costs as much time as 1 000 bytes of a string.
local budget = 500000
local has_strlen = true

local function read_missing(key)
  local copies, members = evicted(key, ARGV[2] + 1), {}
  local first = copies[1]
  if not first or first.kind == 'c' then
    return FREE
  elseif first.kind == 'x' then
    return {COPIED_STRING, first.life, {first.value}}
  end
  for rank = ARGV[1] + 1, #copies do
    table.insert(members, copies[rank].value)
    table.insert(members, string.format('%.0f', copies[rank].ends))
  end
  budget = budget - 1000 * #copies
  return {COPIED_SHARES, 0, members}
end

local function read(key)
  local left = redis.pcall('PTTL', key)
  if type(left) == 'table' then
    -- Without +pttl, only free keys can be read.
    left = call_typed('GET', key) == false and -2 or redis.call('PTTL', key)
  end
  if left == -2 then
    return read_missing(key)
  elseif left == -1 then
    local length = redis.pcall('STRLEN', key)
    local is_other_type = type(length) == 'table' and string.find(length.err, '^%-?WRONGTYPE')
    return is_other_type and DATA or NO_EXPIRY
  end
  if has_strlen then
    local length = redis.pcall('STRLEN', key)
    if type(length) == 'table' then
      has_strlen = string.find(length.err, '^%-?WRONGTYPE')
    elseif length > LONGEST_VALUE then
      return DATA
    end
  end
  local value = call_typed('GET', key)
  if value then
    budget = budget - #value
    return #value > LONGEST_VALUE and DATA or {STRING, math.min(left, 2 ^ 53), {value}}
  elseif value == false then
    return FREE
  end
  local first = (call_typed('ZRANGE', key, '0', '0') or {})[1] or ''
  budget = budget - #first - 5000
  local kind = is_token(first) and read_lock_end(key) and SHARES or #first <= LONGEST_VALUE and head(key) and QUEUE
  if not kind then
    return DATA
  end
  local members = redis.call('ZRANGE', key, ARGV[1], ARGV[2], 'WITHSCORES')
  if type(members[2]) == 'number' then
    -- Dragonfly gives scores as numbers.
    for index = 2, #members, 2 do
      members[index] = string.format('%.0f', members[index])
    end
  end
  budget = budget - 500 * #members
  return {kind, 0, members}
end

local rows = {}
while budget > 0 and #rows < #KEYS do
  rows[#rows + 1] = read(KEYS[#rows + 1])
end
local time = redis.call('TIME')
return {time[1] * 1000 + math.floor(time[2] / 1000), rows}
