-- Replies like GET, also for an evicted key. It does not put the key back: a full server would evict
-- it again, and each eviction makes its holder read it once more.
-- KEYS[1]: the lock or the marker.
local value = redis.call('GET', KEYS[1])
if not value then
  local stem = stem_of(KEYS[1])
  for _, copy in ipairs(find(stem)) do
    local kind, kept, ends = parse(copy, stem)
    value = kind == 'x' and ends >= math.floor(micros() / 1000) and kept or value
  end
end
return value
