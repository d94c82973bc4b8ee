-- Runs a script that may change the exclusive lock or the marker KEYS[1], and updates its copy. If
-- the script succeeds, it leaves `value` there. Any other value gets no copy, because its owner
-- may not know the ledger, and its release would then look like an eviction.
local function change_lock(script, value)
  local key, stem = KEYS[1], stem_of(KEYS[1])
  local before, known = restore(key)
  local reply = script()
  local left = redis.call('PTTL', key)
  if left >= 0 and redis.pcall('GET', key) == value then
    local copies, start = known or find(stem), stem .. 'x' .. value
    -- Without a write, an extension works on a new primary that still lacks its replicas.
    if left > before or string.sub(copies[1] or '', 1, -17) ~= start then
      if not known and not copies[1] then
        allow_writes()
      end
      forget(copies)
      -- The clock is read after the PTTL, so the copy does not expire before the key.
      local now = micros()
      record(start .. as_expiry(math.floor(now / 1000) + left), now)
    end
  end
  return reply
end
