-- What a copy of this length takes of the server's memory, with its reminder (src/format/ledger.rs).
local function cost_of(length)
  return 2 * (length + 115)
end

-- Estimates the ledger's size in bytes, to a sixteenth of `room`, and up to eight times that. It reads
-- one copy for each sixteenth, because the documented ACL allows neither ZCARD nor MEMORY. Copies
-- are in the order of their keys' lengths, so each stands for its neighbours. `length` is a guess.
local function size_of_ledger(length)
  local step = math.ceil(room / 16 / cost_of(length))
  local size, rank = 0, math.ceil(step / 2)
  while size < 8 * room do
    local copy = redis.call('ZRANGE', ledger, rank, rank)[1] or ''
    if not string.find(copy, '^k') then
      break
    end
    size, rank = size + step * cost_of(#copy), rank + step
  end
  return size
end
