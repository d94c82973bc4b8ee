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
-- At most this many reading processes are due at once, or one fewer if the lock is already shared.
-- Further readers are called as these leave the queue.
local MOST_READERS = 64
-- A writer that had a silent call must be told once the lock is free. A process is told of a call
-- whose number differs from that of its last one, and a lock's number is 0.
local SILENT = 1
-- What a lock's key or a permit is found to be. SHARED is a read lock, unless it is an application's key.
local FREE, SHARED, HELD = 'free', 'shared', 'held'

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

-- A *pass* goes through the queue once, from the front. It has these fields:
--   room, caller: as for call_due;
--   process, score: the process that is next, which is nil at the end of the queue;
--   now, calls: the time, and the calls from before this pass;
--   gone: the processes to remove at the end;
--   other, wait, own: the result of call_due so far.
local function advance(pass)
  pass.process, pass.score = pass.queued()
end

local function record_in(pass, since, number)
  record_call(pass.room.calls, pass.process, since, number)
  pass.has_recorded = true
end

-- Asks the next process to join again. Returns false if it is no longer subscribed, and must be dropped.
local function remind(pass, number)
  record_in(pass, pass.now, 1024 + number)
  pass.has_reminded = true
  return tell(pass.process, 'join:', pass.room.keys[number])
end

-- Calls the next process, and returns whether it keeps its place. A silent call only starts the
-- REACTION_TIME, after which the process is reminded.
local function call(pass, number, is_silent)
  local earlier, recorded = pass.calls[pass.process], is_silent and SILENT or number
  local is_news = not earlier or not earlier.is_reminder and earlier.number ~= recorded
  local left = earlier and earlier.time + REACTION_TIME - pass.now or REACTION_TIME
  if left <= 0 and earlier.is_reminder then
    -- The process has ignored its reminder, and is dropped. It may only be frozen, so it gets a last
    -- call, which makes it try or join again when it wakes up.
    tell(pass.process, 'free:', pass.room.keys[number])
    return false
  end
  local must_tell = is_news and not is_silent or pass.room.is_released
  if must_tell and not tell(pass.process, 'free:', pass.room.keys[number]) then
    return false
  elseif left <= 0 then
    return remind(pass, number)
  elseif is_news then
    record_in(pass, earlier and earlier.time or pass.now, recorded)
  end
  pass.wait = math.min(pass.wait, left)
  return true
end

-- Offers a key to the next process, and moves on. Returns false if that process is gone.
local function offer(pass, number)
  local is_there = true
  if pass.process == pass.caller.process then
    pass.own = {number}
    record_in(pass, pass.now, number)
  elseif call(pass, number) then
    pass.other = pass.other or pass.process
  else
    is_there = false
    table.insert(pass.gone, pass.process)
  end
  advance(pass)
  return is_there
end

-- The lock is shared, or a reader is about to take it. The readers ahead of the first writer are due.
local function call_readers(pass)
  local readers = 1
  while pass.process do
    if pass.score % 2 == 1 and readers < MOST_READERS then
      readers = readers + (offer(pass, 0) and 1 or 0)
    elseif pass.score % 2 == 1 or not pass.caller.is_reader or pass.own then
      return
    elseif call(pass, 0, true) then
      -- This writer is not due, but keeps the caller from sharing the lock, so it must show that it lives.
      pass.other = pass.process
      return advance(pass)
    else
      table.insert(pass.gone, pass.process)
      advance(pass)
    end
  end
end

-- The lock is free. The first process is due, and if that is a reader, so are the readers behind it.
local function call_for_lock(pass)
  while pass.process do
    local is_reader = pass.score % 2 == 1
    if offer(pass, 0) then
      return is_reader and call_readers(pass)
    end
  end
end

-- One process is due for each free permit. A process keeps the permit for which it was called before.
local function call_for_permits(pass)
  local room, caller = pass.room, pass.caller
  local is_free, pick = free_keys(room.free, pass.calls, pass.now - caller.patience)
  while pass.process do
    local earlier = pass.calls[pass.process]
    local number = earlier and is_free[earlier.number] and earlier.number or pick()
    if not number then
      if next(is_free) then
        -- Permits are free, but later processes have just been called for them. The caller gives
        -- their attempts `patience` milliseconds to arrive, and then joins again.
        pass.other, pass.wait = pass.process, math.min(pass.wait, caller.patience)
      end
      break
    elseif earlier and not room.keys[earlier.number] then
      -- The process was called for a permit that this script was not given.
      advance(pass)
    elseif offer(pass, number) then
      is_free[number] = nil
    end
  end
  -- Permits that no other process needs go to the caller's other tasks.
  while pass.own and #pass.own < caller.wanted and pick() do
    table.insert(pass.own, pick())
    is_free[pick()] = nil
  end
end

-- A process has ignored its call, and others ahead of the caller may be unresponsive too. They are all
-- reminded now, so that the caller does not wait for their reaction times one after the other.
local function remind_those_ahead(pass)
  while pass.process and pass.process ~= pass.caller.process do
    local earlier = pass.calls[pass.process]
    if not (earlier and earlier.is_reminder) and not remind(pass, 0) then
      table.insert(pass.gone, pass.process)
    end
    advance(pass)
  end
end

-- Calls the processes that are due. `queued` iterates over the queue, and `room` has these fields:
--   rule: call_for_lock, call_readers or call_for_permits;
--   queue, calls: the keys of the two sorted sets;
--   keys: by number, the permits that the script was given, or the lock as number 0;
--   free: the numbers of the free permits;
--   is_released: the key has just been released, so an earlier call is repeated.
-- `caller` has these fields:
--   process, is_reader: who joins, if anybody does;
--   wanted: how many permits it can use;
--   patience: for how many milliseconds it leaves a permit to a later process that was called for it.
--     That one's attempt is probably under way, and would win.
-- Returns nil if the calls are an application's key, or else a table with:
--   other: a process besides the caller that is due;
--   wait: the milliseconds until the caller may be due without a release;
--   own: if the caller is due, the keys for it.
local function call_due(room, queued, caller)
  local pass = {room = room, queued = queued, caller = caller, gone = {}, wait = REACTION_TIME}
  advance(pass)
  if not pass.process then
    return pass
  end
  pass.now = milliseconds_now()
  pass.calls = read_calls(room.calls, pass.now)
  if not pass.calls then
    return nil
  end
  room.rule(pass)
  if pass.has_reminded and caller.process and not pass.own then
    remind_those_ahead(pass)
  end
  for _, process in ipairs(pass.gone) do
    remove(room.queue, room.calls, process)
  end
  if pass.has_recorded then
    redis.call('PEXPIRE', room.calls, QUEUE_TTL)
  end
  return pass
end

-- Calls whoever is due by this rule, after a release or a process's leaving. Returns whether that is a
-- process other than `releaser`.
local function call_next(queue, calls, key, number, rule, is_released, releaser)
  local first, score = head(queue)
  if not first then
    return false
  end
  -- A shortcut for the usual case: one process is due, and nobody has been called.
  local is_only_one_due = rule == call_for_permits or rule == call_for_lock and score % 2 == 0
  if is_only_one_due and redis.call('PTTL', calls) == -2 and tell(first, 'free:', key) then
    record_call(calls, first, milliseconds_now(), number)
    redis.call('PEXPIRE', calls, QUEUE_TTL)
    return first ~= releaser
  end
  local queued = members(queue)
  local room = {rule = rule, queue = queue, calls = calls, keys = {[number] = key}, free = {number}, is_released = is_released}
  local result = queued and call_due(room, queued, {patience = 0})
  return result and result.other and result.other ~= releaser
end
