-- Runs a script for many locks in one call. The script stands between this and end.lua, and its helpers before this.
local function run(KEYS, ARGV)
