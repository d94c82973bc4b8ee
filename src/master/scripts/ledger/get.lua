-- Like GET of the lock or the marker KEYS[1], also if it was evicted. It does not put the key back: a
-- full server would evict it again, and each eviction makes its holder read it once more.
local function get()
  local value = redis.call('GET', KEYS[1])
  local copy = not value and live_copies(KEYS[1], 1)[1]
  return copy and copy.kind == 'x' and copy.value or value
end
