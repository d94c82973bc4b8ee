-- Runs a script that may change the share of the token ARGV[1] in the read lock KEYS[1], and updates
-- its copy. Each share has its own, so the work does not grow with the number of readers.
local function change_share(script)
  restore(KEYS[1])
  local reply = script()
  local stem = stem_of(KEYS[1]) .. 's' .. ARGV[1]
  local ends = redis.pcall('ZSCORE', KEYS[1], ARGV[1])
  if type(ends) == 'table' and not string.find(ends.err, '^%-?WRONGTYPE') then
    return ends
  end
  local copies, copy = find(stem), tonumber(ends) and stem .. as_expiry(tonumber(ends))
  if copy ~= copies[1] then
    allow_writes()
    forget(copies)
    if copy then
      record(copy, micros())
    end
  end
  return reply
end
