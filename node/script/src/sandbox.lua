-- What scripts see of Lua: globals that cannot be changed, no way out, and nothing that runs long without a pause.
-- Gets the functions that are written in Rust. Returns the scripts' environment, and how scripts and libraries are run.
local native = ...
local ensure_alive, message, search = native.ensure_alive, native.message, native.search
local type, select, error, pcall, xpcall, unpack = type, select, error, pcall, xpcall, unpack
local next, rawget = next, rawget
local sub, concat, resume = string.sub, table.concat, coroutine.resume

-- Read-only tables. Scripts get an empty view of each, and `frozen` maps the view to its contents, which they never get.

local frozen = setmetatable({}, {__mode = 'k'})

local function refuse()
    error('Attempt to modify a readonly table', 2)
end

local sealed = setmetatable({}, {__newindex = refuse, __metatable = false})
frozen[sealed] = {}

local function freeze(contents, view)
    local meta = {__index = contents, __newindex = refuse, __metatable = sealed}
    view = setmetatable(view or {}, meta)
    frozen[view] = contents
    return view, meta
end

local function strict(contents)
    return setmetatable(contents, {__index = function(_, name)
        error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
    end})
end

local function unless_frozen(change)
    return function(target, ...)
        if frozen[target] then refuse() end
        return change(target, ...)
    end
end

local globals = strict({
    _VERSION = _VERSION, assert = assert, error = error, gcinfo = gcinfo, getmetatable = getmetatable, ipairs = ipairs,
    rawequal = rawequal, select = select, tonumber = tonumber, tostring = tostring, type = type,
    rawset = unless_frozen(rawset), setmetatable = unless_frozen(setmetatable),
})
local environment, lookup = freeze(globals)
globals._G = environment
freeze({__is_cjson_array = true}, native.json_array_metatable)

-- These functions ignore metatables, so they have to be given the contents of a view.

local function reject_non_table(name, value)
    error("bad argument #1 to '" .. name .. "' (table expected, got " .. type(value) .. ')', 3)
end

function globals.next(target, key)
    if type(target) ~= 'table' then reject_non_table('next', target) end
    return next(frozen[target] or target, key)
end

function globals.pairs(target)
    if type(target) ~= 'table' then reject_non_table('pairs', target) end
    return frozen[target] and globals.next or next, target, nil
end

function globals.rawget(target, key)
    if type(target) ~= 'table' then reject_non_table('rawget', target) end
    return rawget(frozen[target] or target, key)
end

local foreach = table.foreach

function table.foreach(target, visit)
    if type(target) ~= 'table' then reject_non_table('foreach', target) end
    return foreach(frozen[target] or target, visit)
end

-- Errors: they are caught as strings, and being killed is not caught at all

local function as_string(thrown)
    if type(thrown) == 'table' and type(rawget(thrown, 'err')) == 'string' then return thrown.err end
    return message(thrown)
end

local function caught(ok, ...)
    if ok then return ok, ... end
    ensure_alive()
    return ok, as_string((...))
end

function globals.pcall(...)
    return caught(pcall(...))
end

-- The handler runs afterwards: within an error of the hook it could not be stopped.
function globals.xpcall(body, handler)
    return (function(ok, ...)
        if ok then return ok, ... end
        return ok, (select(2, caught(pcall(handler, ...))))
    end)(caught(pcall(body)))
end

function coroutine.resume(...)
    native.pause()
    return caught(resume(...))
end

local function or_throw(ok, ...)
    if not ok then error((...), 0) end
    return ...
end

function coroutine.wrap(body)
    local thread = coroutine.create(body)
    return function(...) return or_throw(coroutine.resume(thread, ...)) end
end

-- Lua's own functions, within bounds

function globals.unpack(list, first, last)
    if not (first or last) and type(list) == 'table' and #list < 8000 then return unpack(list) end
    first, last = tonumber(first) or 1, tonumber(last) or type(list) == 'table' and #list or 0
    if first > last then return unpack(list, 1, 0) end
    if not (last - first < 8000 and first > -2^31 and last < 2^31 - 1) then error('too many results to unpack', 2) end
    return unpack(list, first, last)
end

function globals.loadstring(text)
    return native.load(text, environment)
end

function globals.load(read)
    local pieces = {}
    repeat
        local ok, piece = caught(pcall(read))
        if not ok then return nil, piece end
        if piece ~= nil and type(piece) ~= 'string' then return nil, 'reader function must return a string' end
        pieces[#pieces + 1] = piece
    until piece == nil or piece == ''
    return native.load(concat(pieces), environment)
end

function globals.collectgarbage(option)
    native.pause()
    return (option == nil or option == 'collect' or option == 'count') and collectgarbage(option) or 0
end

local insert, sort = table.insert, table.sort

function table.insert(list, ...)
    if frozen[list] then refuse() end
    if select('#', ...) > 1 and not (... + 0 >= 0 and ... + 0 < 2^31) then error('position out of bounds', 2) end
    return insert(list, ...)
end

local function less(one, other) return one < other end

-- Comparing in Lua lets a long sort pause.
function table.sort(list, compare)
    return sort(list, compare and function(one, other) return compare(one, other) end or less)
end

string.rep, math.random, math.randomseed = native.rep, native.random, native.randomseed

-- Patterns, over a search that can pause

local function captures(text, first, last, ...)
    if not first then return nil end
    if ... then return ... end
    return sub(text, first, last)
end

string.find = search

function string.match(text, pattern, from)
    return captures(text, search(text, pattern, from))
end

function string.gmatch(text, pattern)
    local from, size = 1, string.len(text)
    if sub(pattern, 1, 1) == '^' then pattern = '%' .. pattern end
    local function pass(first, last, ...)
        from = first and math.max(first, last) + 1 or size + 2
        return captures(text, first, last, ...)
    end
    return function()
        if from <= size + 1 then return pass(search(text, pattern, from)) end
    end
end
string.gfind = string.gmatch

local function replacement(with, whole, ...)
    if type(with) == 'function' then return with(...) end
    if type(with) == 'table' then return with[...] end
    return native.expand(with, whole, ...)
end

function string.gsub(text, pattern, with, most)
    local pieces, count, copied, from, size = {}, 0, 0, 1, string.len(text)
    most = math.min(most or size + 1, sub(pattern, 1, 1) == '^' and 1 or size + 1)
    local function pass(first, last, ...)
        if not first then return false end
        local whole = sub(text, first, last)
        pieces[2 * count + 1] = sub(text, copied + 1, first - 1)
        pieces[2 * count + 2] = replacement(with, whole, captures(text, first, last, ...)) or whole
        count, copied, from = count + 1, last, math.max(first, last) + 1
        return true
    end
    while count < most and from <= size + 1 and pass(search(text, pattern, from)) do end
    return concat(pieces) .. sub(text, copied + 1), count
end

-- The redis table. Effects are always replicated, and users' text stays out of the node's log.

local redis, early = native.redis, strict({})

local function constants(target)
    target.LOG_DEBUG, target.LOG_VERBOSE, target.LOG_NOTICE, target.LOG_WARNING = 0, 1, 2, 3
    target.REPL_NONE, target.REPL_AOF, target.REPL_SLAVE, target.REPL_REPLICA, target.REPL_ALL = 0, 1, 2, 2, 3
    local major, minor, patch = string.match(native.version, '(%d+)%.(%d+)%.(%d+)')
    target.REDIS_VERSION, target.REDIS_VERSION_NUM = native.version, major * 65536 + minor * 256 + patch
    function target.log(level, words)
        if words == nil then error('redis.log() requires two arguments or more.', 0) end
        if type(level) ~= 'number' then error('First argument must be a number (log level).', 0) end
        if level < 0 or level > 3 then error('Invalid debug level.', 0) end
    end
end
constants(redis)
constants(early)

function redis.replicate_commands() return true end
function redis.breakpoint() return false end
function redis.debug() end

function redis.set_repl(flags)
    if flags ~= 0 and flags ~= 1 and flags ~= 2 and flags ~= 3 then
        error('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.', 0)
    end
end

function redis.status_reply(status)
    return type(status) == 'string' and {ok = status} or {err = 'ERR wrong number or type of arguments'}
end

function redis.error_reply(line)
    if type(line) ~= 'string' then return redis.status_reply() end
    line = string.match(line, '^%-?(.-)[\r\n]*$')
    return {err = search(line, ' ') and line or 'ERR ' .. line}
end

for name, library in pairs({
    string = string, table = table, math = math, coroutine = coroutine, redis = redis, server = redis,
    bit = native.bit, cjson = native.cjson, cmsgpack = native.cmsgpack, struct = native.struct, os = {clock = native.clock},
}) do
    globals[name] = freeze(library)
end
getmetatable('').__metatable = freeze({__index = globals.string})

-- Libraries: while they are loaded they see nothing but how to register functions

local registered
local wanted = {
    function_name = {'string', 'function_name argument given to redis.register_function must be a string'},
    description = {'string', 'description argument given to redis.register_function must be a string'},
    callback = {'function', 'callback argument given to redis.register_function must be a function'},
    flags = {'table', 'flags argument to redis.register_function must be a table representing function flags'},
}

local function need(holds, rule)
    if not holds then error(rule, 0) end
end

function early.register_function(...)
    need(registered, 'redis.register_function can only be called on FUNCTION LOAD command')
    local count, given, callback = select('#', ...), ...
    need(count == 1 or count == 2, 'wrong number of arguments to redis.register_function')
    if count == 2 then
        need(type(given) == 'string', 'first argument to redis.register_function must be a string')
        need(type(callback) == 'function', 'second argument to redis.register_function must be a function')
        given = {function_name = given, callback = callback}
    end
    need(type(given) == 'table', 'calling redis.register_function with a single argument is only applicable to Lua table')
    local one = {}
    for name, value in pairs(given) do
        need(wanted[name], 'unknown argument given to redis.register_function')
        need(type(value) == wanted[name][1], wanted[name][2])
        one[name] = value
    end
    need(one.function_name, 'redis.register_function must get a function name argument')
    need(one.callback, 'redis.register_function must get a callback argument')
    registered[#registered + 1] = one
end

local loading = strict({redis = freeze(early), server = (freeze(early))})

local function register(library)
    local all = {}
    registered, lookup.__index = all, loading
    local ok, thrown = pcall(library)
    registered, lookup.__index = nil, globals
    return all, not ok and tostring(as_string(thrown)) or nil
end

-- Running

local failure, line

local function note_line(thrown)
    line = native.line_number()
    return thrown
end

local function run(compiled, keys, args, is_function)
    local body = compiled
    if is_function then
        body = function() return (compiled(keys, args)) end
    else
        globals.KEYS, globals.ARGV = keys, args
    end
    line = nil
    local ok, value = xpcall(body, note_line)
    globals.KEYS, globals.ARGV = nil, nil
    if not ok then failure = value end
    return ok, value
end

local function take_failure()
    local thrown = failure
    failure = nil
    return thrown, line
end

return environment, run, take_failure, register
