-- Brings the copy of KEYS[1] up to date, if the key has this value. Any other value gets no copy,
-- because its owner may not know the ledger, and its release would then look like an eviction.
-- `before` is the key's PTTL when its copy was last known to be right, and `known` its copies.
local function update_copy(value, before, known)
  local key, stem = KEYS[1], stem_of(KEYS[1])
  local left = redis.call('PTTL', key)
  if left < 0 or redis.pcall('GET', key) ~= value then
    return
  end
  local copies, start = known or find(stem), stem .. 'x' .. value
  -- Without a write, an extension works on a new primary that still lacks its replicas.
  if left > before or string.sub(copies[1] or '', 1, -17) ~= start then
    if not known and not copies[1] and room ~= 0 then
      allow_writes()
    end
    forget(copies)
    -- The clock is read after the PTTL, so the copy does not expire before the key.
    local now = micros()
    record(start .. as_expiry(math.floor(now / 1000) + left), now)
  end
end

-- Runs a script that may change the exclusive lock or the marker KEYS[1], and leaves `value` there if
-- it succeeds. Replies nil if another holder's key has been evicted.
local function change_lock(script, value)
  local before, known, is_taken = restore()
  if is_taken then
    return false
  end
  local reply = script()
  update_copy(value, before, known)
  return reply
end
