-- Runs a script for many locks in one call. The script goes between this file and end.lua, and its
-- helpers before this file.
local function run(KEYS, ARGV)
