-- Precedes every script on a server that has renamed DEL or PEXPIRE, and hides `redis` behind a
-- table that calls UNLINK or PEXPIREAT instead.
-- From the preceding line: `lacks_del` and `lacks_pexpire`.
local server = redis

local function with_substitutes(send)
  -- TIME is read after the client has read its own clock, so the key outlasts the lease (S2).
  local function expire(key, millis, ...)
    local time = server.call('TIME')
    local ends = time[1] * 1000 + math.floor(time[2] / 1000) + millis
    return send('PEXPIREAT', key, string.format('%.0f', ends), ...)
  end
  return send and function(name, ...)
    if name == 'DEL' and lacks_del then
      return send('UNLINK', ...)
    elseif name == 'PEXPIRE' and lacks_pexpire then
      return expire(...)
    end
    return send(name, ...)
  end
end

local redis = setmetatable({
  call = with_substitutes(server.call),
  pcall = with_substitutes(server.pcall),
  acl_check_cmd = with_substitutes(server.acl_check_cmd),
}, {__index = server})
