-- The member by which a copy is found once it has expired.
local function reminder_of(copy)
  return 't' .. string.sub(copy, -16) .. copy
end

-- A server that is out of memory allows a script to add data only after another write.
local function allow_writes()
  redis.call('ZREM', ledger, '')
end

local function forget(copies)
  for _, copy in ipairs(copies) do
    redis.call('ZREM', ledger, copy, reminder_of(copy))
  end
end
