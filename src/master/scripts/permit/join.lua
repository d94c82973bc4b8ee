-- Returns free permits, or else joins the semaphore's queue. Uses offer.lua, which explains the
-- scores.
-- KEYS[1]: the queue; then the permits; the last key: the reservations;
-- ARGV[1]: the process; ARGV[2]: the poll interval in milliseconds;
-- ARGV[3]: the milliseconds it has waited; ARGV[4]: how many permits it can use.
-- {0, number, ...}: these permits are free for it. A number: the milliseconds to sleep.
-- {1, milliseconds, number}: this process is first, and the holder of this permit will not wake it.
-- {3, milliseconds}: the time to sleep, for a process that is not first.
-- nil: the queue or a permit is an application's key, so nobody can queue on this master (S21).
local queue, reservations, process, permits = KEYS[1], KEYS[#KEYS], ARGV[1], #KEYS - 2
local sleep, wanted = tonumber(ARGV[2]), tonumber(ARGV[4])
if head(queue) == false then
  return false
end
local now = micros()
local arrival = score_of(now - ARGV[3] * 1000, permits - 1)

local tokens = redis.pcall('MGET', unpack(KEYS, 2, permits + 1))
if tokens.err then
  -- The ACL does not allow MGET.
  tokens = {}
  for index = 1, permits do
    tokens[index] = redis.pcall('GET', KEYS[index + 1])
  end
end
-- Each call starts at another permit, so that callers rarely go for the same one.
local free, held = {}, {}
for step = 1, permits do
  local number = (now + step) % permits
  table.insert(tokens[number + 1] and held or free, number)
end

-- MGET returns nil both for a free permit and for a key of another type. Each call checks the
-- permit that it would return first.
local sample = free[1] or held[1]
local value = tokens[sample + 1]
if type(value) ~= 'string' or not is_token(value) then
  local left = redis.call('PTTL', KEYS[sample + 2])
  if left == -1 or left >= 0 and (type(value) ~= 'string' or #value > LONGEST_VALUE) then
    redis.call('ZREM', queue, process)
    return false
  end
end

if #free > 0 then
  local reserved = {}
  local scores = has_reservations(reservations) and redis.call('ZRANGE', reservations, '0', '-1', 'WITHSCORES') or {}
  for index = 1, #scores, 2 do
    if scores[index + 1] / 1024 > now / 1000 - RESERVED then
      reserved[scores[index]] = scores[index + 1] % 1024
    end
  end
  local reply, spare = {0}, {}
  for _, number in ipairs(free) do
    if not reserved[KEYS[number + 2]] then
      table.insert(spare, number)
    elseif reserved[KEYS[number + 2]] == hash(process) and #reply <= wanted then
      table.insert(reply, number)
    end
  end
  local already_reserved = #reply
  redis.call('ZREM', queue, process)
  -- Spare permits go to those ahead, then to this process, then to those behind that have no offer.
  for _, number in ipairs(spare) do
    local permit, has_room = KEYS[number + 2], #reply <= wanted
    if not offer(permit, queue, reservations, has_room and arrival or OFFERED) then
      if not has_room then
        break
      end
      reserve(permit, reservations, process, now)
      table.insert(reply, number)
    end
  end
  if #reply > 1 then
    -- Stay in the queue, so that this process's other waiters don't miss permits that are released
    -- before it joins again. It goes to the back only for a permit that is new to it.
    if #reply <= wanted and redis.call('ZRANGE', queue, '0', '0')[1] then
      local score = #reply == already_reserved and arrival or score_of(OFFERED + now, permits - 1)
      redis.call('ZADD', queue, string.format('%.0f', score), process)
    end
    return reply
  end
  -- Those offers may go unanswered.
  sleep = RESERVED + 50
end

if redis.call('ZADD', queue, string.format('%.0f', arrival), process) == 1 then
  -- A process that may not publish could not offer permits either. It fails here, and polls.
  local allowed = redis.pcall('PUBLISH', process, '')
  if type(allowed) == 'table' then
    redis.call('ZREM', queue, process)
    return allowed
  end
end
redis.call('PEXPIRE', queue, ARGV[2] * 10)
if redis.call('ZRANGE', queue, '0', '0')[1] ~= process then
  return {3, sleep}
end
-- The first process also wakes when a key expires. It checks the minimum holds, and a few of the
-- others.
local unannounced
for index, number in ipairs(held) do
  local token = tostring(tokens[number + 1])
  local is_kept = is_min_hold(token)
  if is_kept or index <= 4 then
    local left = redis.call('PTTL', KEYS[number + 2])
    sleep = left >= 0 and math.min(left + 1, sleep) or sleep
  end
  -- The tokens of clients that offer their permits end in a UUID of version 8.
  if not is_kept and (#token < 44 or string.sub(token, -20, -20) ~= '8') then
    unannounced = number
  end
end
return unannounced and {1, sleep, unannounced} or sleep
