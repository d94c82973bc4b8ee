-- Replies like GET of the marker KEYS[1]. If there is no marker, and no room for its copy, the reply
-- is the ledger's size instead.
local value = get()
if not value then
  return size_if_full(#KEYS[1] + 70)
elseif room ~= 0 and is_min_hold(value) and is_token(string.sub(value, 1, -6)) then
  -- A committed marker has no copy if the server could not evict when it was written. The job has
  -- run whether or not the server accepts that copy now.
  pcall(update_copy, value, math.huge)
end
return value
