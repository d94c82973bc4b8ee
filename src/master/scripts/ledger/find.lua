-- How the copies of this key begin.
local function stem_of(key)
  return 'k' .. #key .. ':' .. key
end

local function find(stem)
  return range('[' .. stem, '(' .. stem .. '~')
end

-- A copy's kind, its value, its expiry in Unix milliseconds, and the milliseconds until then. nil
-- if it has expired.
local function parse(member, stem, now)
  local ends = tonumber(string.sub(member, -16))
  local life = ends - math.floor(now / 1000)
  local kind, value = string.sub(member, #stem + 1, #stem + 1), string.sub(member, #stem + 2, -17)
  return life >= 0 and {kind = kind, value = value, ends = ends, life = life} or nil
end

-- Up to so many copies of this key that have not expired, and the members that were read for them.
-- The work does not grow with the number of readers that share the key.
local function live_copies(key, most)
  local stem, live, members, now = stem_of(key), {}, {}, nil
  local from, size = '[' .. stem, math.max(most, 8)
  while from do
    local page = range(from, '(' .. stem .. '~', 'LIMIT', '0', size)
    for _, member in ipairs(page) do
      now = now or micros()
      members[#members + 1] = member
      live[#live + 1] = #live < most and parse(member, stem, now) or nil
    end
    from = #live < most and page[size] and '(' .. page[size]
  end
  return live, members
end

-- For `evicted` in format/base.lua.
KEYS.live_copies = live_copies
