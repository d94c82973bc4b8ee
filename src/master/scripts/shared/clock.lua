-- The server's time in milliseconds. It is read once for a batch, which is still after each client
-- has read its own clock (S2).
local time
local function millis()
  time = time or redis.call('TIME')
  return time[1] * 1000 + math.floor(time[2] / 1000)
end
