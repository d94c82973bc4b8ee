-- One master's copy of the queue of a lock or a semaphore. No master knows of the others.
--
-- The *queue* is a sorted set of processes. A score is the time of arrival in microseconds, which the
-- client sets, so all masters have one order. It is odd for a reader.
--
-- While a key is free, the earliest processes are *due*: one for each free key, or all readers ahead
-- of the first writer. Each is *called* by the message `free:<key>`. A process that ignores its call
-- for REACTION_TIME gets a *reminder*, which asks it to join again. If it ignores that for as long,
-- it is dropped. Two steps are needed because a stall of this server makes every call look ignored.
-- Dropping is harmless: a live process comes back with its old time of arrival. A master has no
-- timer, so all this happens only when some process joins or releases.
--
-- A minimum hold ends by expiry, so the first process is told beforehand: `hold<milliseconds>:<key>`.
--
-- The *calls* are a second sorted set, with the processes that were called, reminded, or told by the
-- reply to their join that they are due. A join deletes the earlier record of that process. A score is
-- 2048 * that time in milliseconds + 1024 for a reminder + the key's number. A writer that keeps a
-- reader waiting gets a *silent call*, with the number SILENT: it is told nothing, but is reminded in time.
--
-- join.lua, release.lua and shared/release.lua use these functions. master/memory/queue.rs follows
-- the same rule.

-- In milliseconds (src/settings/timing.rs).
local REACTION_TIME = 400
-- Every poll joins again, so a queue that nobody has joined for this long is abandoned.
local QUEUE_TTL = 10 * POLL_INTERVAL
-- Further readers are called as these leave the queue.
local MOST_READERS = 64
-- A lock has the number 0, so the real call that follows a silent one is news.
local SILENT = 1

-- Iterates over the processes of a queue and their scores. Returns nil for an application's key (S21).
local function members(key)
  local size, index = 2, 0
  local page = call_typed('ZRANGE', key, '0', '1', 'WITHSCORES')
  if not page or page[1] and not is_process(page[1]) then
    return nil
  end
  return function()
    if index == size then
      size = 4 * size
      page = redis.call('ZRANGE', key, '0', size - 1, 'WITHSCORES')
    end
    index = index + 1
    local process = page[2 * index - 1]
    if process and is_process(process) then
      return process, tonumber(page[2 * index])
    end
  end
end

local function remove(queue, calls, process)
  call_typed('ZREM', queue, process)
  call_typed('ZREM', calls, process)
end

-- Returns whether the process is still subscribed.
local function tell(process, word, key)
  return redis.call('PUBLISH', process, word .. key) > 0
end

local function milliseconds_now()
  local time = redis.call('TIME')
  return time[1] * 1000 + math.floor(time[2] / 1000)
end

local function record_call(calls, process, since, number)
  redis.call('ZADD', calls, string.format('%.0f', 2048 * since + number), process)
end

-- A queue's calls by process, or nil for an application's key.
local function read_calls(key, now)
  local stored, calls, abandoned = members(key), {}, {}
  if not stored then
    return nil
  end
  for process, score in stored do
    local time = math.floor(score / 2048)
    if now - time > QUEUE_TTL then
      table.insert(abandoned, process)
    else
      calls[process] = {time = time, is_reminder = score % 2048 >= 1024, number = score % 1024}
    end
  end
  for _, process in ipairs(abandoned) do
    redis.call('ZREM', key, process)
  end
  return calls
end

-- Returns the set of free keys, and a function that picks one of those that are still in it. A key
-- for which a process was called is picked last, and only if that call is from before `respected`.
local function free_keys(free, calls, respected)
  local is_free, called_at, order, index = {}, {}, {}, 1
  for _, call in pairs(calls) do
    called_at[call.number] = math.max(call.time, called_at[call.number] or 0)
  end
  for pass = 1, 2 do
    for _, number in ipairs(free) do
      is_free[number] = true
      if pass == 1 and not called_at[number] or pass == 2 and (called_at[number] or 1 / 0) <= respected then
        table.insert(order, number)
      end
    end
  end
  return is_free, function()
    while order[index] and not is_free[order[index]] do
      index = index + 1
    end
    return order[index]
  end
end

-- Calls the processes that are due. `queued` iterates over the queue, and `room` has these fields:
--   queue, calls: the keys of the two sorted sets;
--   keys: by number, the permits that the script was given, or the lock as number 0;
--   free: the numbers of the free keys;
--   readers: nil for a semaphore, 1 for a read lock, and 0 for a free lock;
--   is_released: the key has just been released, so an earlier call is repeated.
-- `caller` is empty for a release. For a join it has these fields:
--   process, is_reader: who joins;
--   wanted: how many permits it can use;
--   patience: for how many milliseconds it leaves a permit to a later process that was called for it.
--     That one's attempt is probably under way, and would win.
-- Returns nil if the calls are an application's key, or else a table with:
--   other: a process besides the caller that is due;
--   wait: the milliseconds until the caller may be due without a release;
--   own: if the caller is due, the keys for it.
local function call_due(room, queued, caller)
  local result, gone = {wait = REACTION_TIME}, {}
  local process, score = queued()
  if not process then
    return result
  end
  local now = milliseconds_now()
  local calls = read_calls(room.calls, now)
  if not calls then
    return nil
  end
  local is_free, pick = free_keys(room.free, calls, now - (caller.patience or 0))
  local readers, has_recorded, has_reminded = room.readers, false, false

  local function record(member, since, number)
    record_call(room.calls, member, since, number)
    has_recorded = true
  end

  local function remind(member, number)
    record(member, now, 1024 + number)
    has_reminded = true
    return tell(member, 'join:', room.keys[number])
  end

  -- Returns whether the process keeps its place. A silent call only starts its time to react.
  local function call(member, number, is_silent)
    local earlier, recorded = calls[member], is_silent and SILENT or number
    local is_news = not earlier or not earlier.is_reminder and earlier.number ~= recorded
    local left = earlier and earlier.time + REACTION_TIME - now or REACTION_TIME
    if left <= 0 and earlier.is_reminder then
      -- If it was only frozen, this message makes it try when it wakes up, and then join again.
      tell(member, 'free:', room.keys[number])
      return false
    end
    local must_tell = is_news and not is_silent or room.is_released
    if must_tell and not tell(member, 'free:', room.keys[number]) then
      return false
    elseif left <= 0 then
      return remind(member, number)
    elseif is_news then
      record(member, earlier and earlier.time or now, recorded)
    end
    result.wait = math.min(result.wait, left)
    return true
  end

  while process do
    -- `is_reader` is nil for a semaphore, and `number` is the key for this process, if there is one.
    local earlier, is_reader = calls[process], readers and score % 2 == 1
    local can_share = is_reader and readers > 0 and readers < MOST_READERS
    local number = earlier and is_free[earlier.number] and earlier.number or pick() or can_share and 0
    if not number and is_reader == false and caller.is_reader and readers > 0 and not result.own then
      -- This writer is not due, but keeps the caller from sharing the lock, so it must show that it lives.
      if call(process, 0, true) then
        result.other, process = process, queued()
        break
      end
      table.insert(gone, process)
    elseif not number then
      if next(is_free) and not readers then
        result.other, result.wait = process, math.min(result.wait, caller.patience)
      end
      break
    elseif not readers and earlier and not room.keys[earlier.number] then
      -- It was called for a permit that this script was not given.
      number = nil
    elseif process == caller.process then
      result.own = {number}
      record(process, now, number)
    elseif call(process, number) then
      result.other = result.other or process
    else
      table.insert(gone, process)
      number = nil
    end
    if number then
      is_free[number] = nil
      readers = readers and (is_reader and readers + 1 or 0)
    end
    process, score = queued()
  end

  -- More unresponsive processes may follow. All that are ahead of the caller get their time at once.
  while has_reminded and caller.process and not result.own and process and process ~= caller.process do
    local earlier = calls[process]
    if not (earlier and earlier.is_reminder) and not remind(process, 0) then
      table.insert(gone, process)
    end
    process = queued()
  end
  -- Permits that no other process needs go to the caller's other tasks.
  while result.own and #result.own < caller.wanted and pick() do
    table.insert(result.own, pick())
    is_free[pick()] = nil
  end
  for _, member in ipairs(gone) do
    remove(room.queue, room.calls, member)
  end
  if has_recorded then
    redis.call('PEXPIRE', room.calls, QUEUE_TTL)
  end
  return result
end

-- Calls whoever is due now that this key is free. `readers` is as in a room. Returns whether that is
-- a process other than `releaser`.
local function call_next(queue, calls, key, number, readers, is_released, releaser)
  local first, score = head(queue)
  if not first then
    return false
  end
  -- A shortcut for the usual case: one process is due, and nobody has been called.
  local is_only_one_due = not readers or readers == 0 and score % 2 == 0
  if is_only_one_due and redis.call('PTTL', calls) == -2 and tell(first, 'free:', key) then
    record_call(calls, first, milliseconds_now(), number)
    redis.call('PEXPIRE', calls, QUEUE_TTL)
    return first ~= releaser
  end
  local queued = members(queue)
  local free = readers == 1 and {} or {number}
  local room = {queue = queue, calls = calls, keys = {[number] = key}, free = free, readers = readers, is_released = is_released}
  local result = queued and call_due(room, queued, {})
  return result and result.other and result.other ~= releaser
end
