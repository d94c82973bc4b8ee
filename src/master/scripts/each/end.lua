end
-- KEYS and ARGV: those of all runs, equally many for each; the last of ARGV: the number of runs.
-- Returns the reply of each run, or -1 if it failed. Errors of runs are caught, so an error reply
-- means that nothing ran.
local runs, replies = tonumber(ARGV[#ARGV]), {}
local keys, args = #KEYS / runs, (#ARGV - 1) / runs
for index = 1, runs do
  local is_done, reply = pcall(run,
    {unpack(KEYS, (index - 1) * keys + 1, index * keys)}, {unpack(ARGV, (index - 1) * args + 1, index * args)})
  replies[index] = (not is_done or type(reply) == 'table') and -1 or reply
end
return replies
