-- Adds a process to the queue of a lock or a semaphore, and calls those that are due. Uses rule.lua.
-- KEYS: the lock, or all permits; then the queue and its calls. ARGV[1]: the process; ARGV[2]: its
-- score; ARGV[3]: how many permits it can use, or 0 for a lock; ARGV[4]: `patience` (see call_due).
-- Returns one of these (`Advice` in src/master/queue.rs):
-- {0, number, ...}: the process is due, and these keys are free for it.
-- {1, milliseconds}: it is first, and should join again after this time unless it is called.
-- {2, milliseconds}: the same for a process that is not first.
-- {3, milliseconds}: the same for a process that is first, but that the holder will not call.
-- {4, milliseconds}: it is first, and due after this time, when a minimum hold ends.
-- nil: one of the keys is an application's, so nobody can queue on this master (S21).
local DUE, FIRST, BEHIND, UNANNOUNCED, HOLD_ENDS = 0, 1, 2, 3, 4
local process, arrival, wanted = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local count = #KEYS - 2
local room = {queue = KEYS[count + 1], calls = KEYS[count + 2], keys = {}, free = {}}

-- Returns the copy of an evicted key. A server that evicts may be out of memory, and then refuses
-- the ZADD below unless the script has already written. So this makes a write that changes nothing,
-- or the waiter would be kept out of the queue and have to poll.
local has_written = false
local function copy_of(key)
  local copy = evicted(key, 1)[1]
  if copy and not has_written then
    has_written = true
    call_typed('ZREM', room.queue, '')
  end
  return copy
end

-- The lock's state, its token if it is HELD, and the milliseconds until its key expires.
local state, token, left

-- Like read_permits, this returns false for an application's key.
local function read_lock()
  local key = KEYS[1]
  left = redis.call('PTTL', key)
  local copy = left == -2 and copy_of(key)
  if copy then
    left, token = copy.life, copy.kind == 'x' and copy.value
  else
    token = left >= 0 and call_typed('GET', key)
  end
  state = token and HELD or left == -2 and FREE or SHARED
  room.keys[0], room.rule = key, state == SHARED and call_readers or call_for_lock
  if state == SHARED then
    return left ~= -1 and (copy or read_lock_end(key))
  end
  return state == FREE or #token <= LONGEST_VALUE
end

-- The tokens of a semaphore's permits, the numbers of those that are held, and by number the copies
-- of those that were evicted.
local tokens, held, copies = {}, {}, {}

local function read_permits()
  room.rule = call_for_permits
  tokens = redis.pcall('MGET', unpack(KEYS, 1, count))
  if tokens.err then
    -- The ACL does not allow MGET.
    tokens = {}
    for index = 1, count do
      tokens[index] = redis.pcall('GET', KEYS[index])
    end
  end
  -- Each request starts at another permit, but at the same one on all masters.
  for step = 1, count do
    local number = (math.floor(arrival / 2) + step) % count
    room.keys[number] = KEYS[number + 1]
    copies[number] = not tokens[number + 1] and copy_of(KEYS[number + 1])
    tokens[number + 1] = copies[number] and copies[number].value or tokens[number + 1]
    table.insert(tokens[number + 1] and held or room.free, number)
  end
  -- MGET returns nil both for a free permit and for a key of another type, so check a sample.
  local sample = room.free[1] or held[1]
  local value = tokens[sample + 1]
  local life = not (type(value) == 'string' and is_token(value)) and redis.call('PTTL', room.keys[sample])
  return not life or life == -2 or life >= 0 and type(value) == 'string' and #value <= LONGEST_VALUE
end

-- The next process besides the caller, if it is ahead of the caller, and its score.
local function next_ahead(queued)
  for member, score in queued do
    if member ~= process then
      return (score < arrival or score == arrival and member < process) and member or nil, score
    end
  end
end

local function advise_on_lock(queued)
  local owner, is_hold, first = owner_of(token), is_min_hold(token), next_ahead(queued)
  local until_expiry = math.min(left + 1, POLL_INTERVAL)
  if first == owner and not is_hold then
    -- The holder is still first in the queue, so its release will call the next process. That process
    -- also joins again when the key expires, because the holder may die.
    return {BEHIND, next_ahead(queued) and POLL_INTERVAL or until_expiry}
  end
  -- Any other holder must be told that there are waiters.
  local will_call = is_hold or owner == process or is_token(token) and tell(owner, 'wanted:', KEYS[1])
  if not first then
    return {is_hold and left < POLL_INTERVAL and HOLD_ENDS or will_call and FIRST or UNANNOUNCED, until_expiry}
  elseif is_hold and owner == process then
    -- The caller has left a minimum hold on the lock, and is now queued behind `first`. The hold ends
    -- by expiry, which calls nobody, so `first` is told when that will be.
    tell(first, 'hold' .. left + 1 .. ':', KEYS[1])
  end
  return {BEHIND, POLL_INTERVAL}
end

-- All permits are held. A release calls the next process, but an expiry does not. So the first process
-- is told to join again by the earliest expiry among the minimum holds and the first four permits.
local function advise_on_permits(queued)
  if next_ahead(queued) then
    return {BEHIND, POLL_INTERVAL}
  end
  local kind, sleep = FIRST, POLL_INTERVAL
  for index, number in ipairs(held) do
    local value = tostring(tokens[number + 1])
    if is_min_hold(value) or index <= 4 then
      local life = copies[number] and copies[number].life or redis.call('PTTL', room.keys[number])
      sleep = life >= 0 and math.min(life + 1, sleep) or sleep
    end
    -- The library's tokens end in a UUID of version 8.
    if not is_min_hold(value) and (#value < 44 or string.sub(value, -20, -20) ~= '8') then
      kind = UNANNOUNCED
    end
  end
  return {kind, sleep}
end

local queued = (wanted == 0 and read_lock or read_permits)() and members(room.queue)
if not queued then
  return false
end
-- As a rule this is the first write, so a server that is out of memory refuses it, as it would the attempt.
redis.call('ZADD', room.queue, ARGV[2], process)
redis.call('PEXPIRE', room.queue, QUEUE_TTL)
if state == FREE then
  -- A shortcut for the usual case: an earlier writer has just been called, and nobody else.
  local first, score = next_ahead(queued)
  local called = first and score % 2 == 0 and call_typed('ZRANGE', room.calls, '0', '1', 'WITHSCORES')
  if called and called[1] == first and not called[3] and called[2] % 1024 ~= SILENT then
    local time_to_react = redis.call('PTTL', room.calls) - QUEUE_TTL + REACTION_TIME
    if time_to_react > 0 then
      return {BEHIND, time_to_react}
    end
  end
end
call_typed('ZREM', room.calls, process)
if state == HELD then
  return advise_on_lock(queued)
elseif wanted > 0 and not room.free[1] then
  return advise_on_permits(queued)
end

local caller = {process = process, is_reader = arrival % 2 == 1, wanted = wanted, patience = tonumber(ARGV[4])}
local result = call_due(room, members(room.queue), caller)
if not result then
  return false
elseif result.own then
  return {DUE, unpack(result.own)}
elseif result.other then
  return {BEHIND, result.wait}
end
-- Nobody is due, so a writer is first, and waits for readers.
return {head(room.queue) == process and FIRST or BEHIND, math.min(left + 1, POLL_INTERVAL)}
