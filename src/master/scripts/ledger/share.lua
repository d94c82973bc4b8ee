-- An evicted read lock with fewer shares than this is put back.
local MANY_SHARES = 4

-- Prepares an evicted read lock for a script about one share, whose copy is `own`. Returns 'taken' if
-- a writer has the lock, and 'partial' if the key now has only some of the shares.
--
-- To put many shares back for each command of each reader would cost the square of their number. A
-- script needs only its own share, and to know that there is another. But every client takes a key
-- that exists for complete, so a partial key must be deleted again after the script.
local function restore_shares(own)
  local key = KEYS[1]
  -- A server that no longer evicts gets no copies, so its key must have all shares.
  local most = room == 0 and 2 ^ 30 or MANY_SHARES
  local live = redis.call('PTTL', key) == -2 and live_copies(key, most) or {}
  if not live[1] or live[1].kind ~= 's' then
    return live[1] and 'taken'
  end
  local is_partial, life = #live == most, 1
  table.insert(live, own and parse(own, stem_of(key), micros()))
  allow_writes()
  for _, copy in ipairs(live) do
    redis.call('ZADD', key, string.format('%.0f', copy.ends), copy.value)
    life = math.max(life, copy.life)
  end
  redis.call('PEXPIRE', key, string.format('%.0f', life))
  return is_partial and 'partial'
end

-- Runs the script on a partial key, and deletes that key if the script fails.
local function run_on_partial(script)
  local is_done, reply = pcall(script)
  if not is_done then
    redis.call('DEL', KEYS[1])
    error(reply, 0)
  end
  return reply
end

-- Runs a script that may change the share of the token ARGV[1] in the read lock KEYS[1], and updates
-- its copy. Each share has its own, so the work does not grow with the number of readers.
local function change_share(script)
  local stem = stem_of(KEYS[1]) .. 's' .. ARGV[1]
  local copies = find(stem)
  local state = restore_shares(copies[1])
  if state == 'taken' then
    return 0
  end
  local reply
  if state == 'partial' then
    reply = run_on_partial(script)
  else
    reply = script()
  end
  local ends = redis.pcall('ZSCORE', KEYS[1], ARGV[1])
  if state == 'partial' then
    redis.call('DEL', KEYS[1])
  end
  if type(ends) == 'table' and not string.find(ends.err, '^%-?WRONGTYPE') then
    return ends
  end
  local copy = tonumber(ends) and stem .. as_expiry(tonumber(ends))
  if copy ~= copies[1] and (copies[1] or room ~= 0) then
    allow_writes()
    forget(copies)
    if copy then
      record(copy, micros())
    end
  end
  return reply
end
