-- Responds in place of a refused request. ARGV has the error for a write, the number of commands
-- that the request runs, those commands, and then all commands of its transaction, if any.

local function has_write_flag(info)
  for _, flag in ipairs(info[3]) do
    if flag == 'write' or flag.ok == 'write' then return true end
  end
  for _, subcommand in ipairs(info[10] or {}) do
    if has_write_flag(subcommand) then return true end
  end
  return false
end

-- A command counts as a write unless the server reports that it is none. The name is tried with
-- the part after its bar, which may be a subcommand, and then without it.
local function may_write(name)
  local found = redis.pcall('COMMAND', 'INFO', name, string.match(name, '^[^|]*'))
  local info = found[1] or found[2]
  return not info or has_write_flag(info)
end

local last_own = 2 + tonumber(ARGV[2])
for index = 3, #ARGV do
  if may_write(ARGV[index]) then
    if index <= last_own then return {err = ARGV[1]} end
    return {ok = 'QUEUED'}
  end
end
return {err = 'LOADING Redis is loading the dataset in memory'}
