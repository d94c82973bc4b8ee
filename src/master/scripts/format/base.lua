-- The files in format/ recognise what the library wrote (S21). src/format/ does the same in the
-- client.

-- A longer string is no lock of any library.
local LONGEST_VALUE = 256

local function is_min_hold(text)
  return string.sub(text, -5) == '-kept'
end

-- The process that wrote a token, or left it as a minimum hold.
local function owner_of(token)
  local suffix = is_min_hold(token) and 5 or 0
  return 'redquorum:' .. string.sub(token, -44 - suffix, -33 - suffix)
end

-- Like redis.call, but returns nil if the key has another type.
local function call_typed(...)
  local reply = redis.pcall(...)
  if type(reply) ~= 'table' or not reply.err then
    return reply
  elseif not string.find(reply.err, '^%-?WRONGTYPE') then
    -- Raises the error with its own code.
    return redis.call(...)
  end
end

-- Up to so many live copies of a missing key, as ledger/find.lua gives them. None without a ledger.
local function evicted(key, most)
  return KEYS.live_copies and KEYS.live_copies(key, most) or {}
end
