-- Requests for wrk: `wrk -s requests.lua URL -- MODE COUNT THREADS VALUE_BYTES AUTHORIZATION`.
--   get           read /v2/keys/bench/get
--   quorum, stale the same as `get`, with quorum=true and with quorum=false
--   traced        the same as `get`, with a new X-Request-Id in each request, as proxies add
--   put           set COUNT keys below /v2/keys/bench in turn
--   fill          set COUNT keys in 1000 directories, 100-byte values, once each, then stop
--   expiring      the same, with a TTL of VALUE_BYTES seconds
--   read, rewrite read or set one of the keys of `fill`, drawn at random
--   set           the same as `put`, but no value repeats, as in the modes from here to `create`
--   ttl           the same as `set`, with a TTL
--   typed         the same as `ttl`, with curl's User-Agent
--   json          the same as `ttl`, with values of JSON
--   swap          compare-and-swap a key with a TTL, once its previous write has succeeded
--   taken         try to create COUNT locks that exist; status 412 is not an error
--   create        create a key with a TTL, and delete it once that has succeeded
--   refresh       refresh the COUNT locks of `taken`
--   list          a recursive quorum read of /v2/keys/clients/list
-- The result is one line of JSON after "RESULT ".  Latencies are counted by steps of 2 %.

local threads = {}
-- Sent after a thread's share, from the first key on again: for those in flight at its stop, and
-- for the very first request, which wrk only looks at.
local SPARE = 512
local KEYS = "/v2/keys/clients/keys/"
local LOCKS = "/v2/keys/clients/locks/"
local TTL = "&ttl=3600"
-- Global, so that `done` can read each thread's count.
expected_errors = 0

function setup(thread)
  thread:set("number", #threads)
  table.insert(threads, thread)
end

local function put(path, form)
  wrk.headers["Content-Type"] = "application/x-www-form-urlencoded"
  return wrk.format("PUT", path, nil, form)
end

local function repeated(target)
  local only = wrk.format("GET", target)
  return function() return only end
end

local function filled(key)
  return string.format("/v2/keys/fill/%03d/%d", key % 1000, key)
end

local function cycle(count, make)
  local made, at = {}, 0
  for i = 0, count - 1 do
    made[i + 1] = make(i)
  end
  return function()
    at = at % count + 1
    return made[at]
  end
end

local function turns(directory, count, form)
  return cycle(count, function(i) return put(directory .. i, form) end)
end

local function escaped(text)
  local function hex(character) return string.format("%%%02X", character:byte()) end
  return (text:gsub("[^%w%-_.~ ]", hex):gsub(" ", "+"))
end

-- Returns a function that makes a new text of 16 characters each time, also in the next run.
local function serials()
  local began, count = os.time(), 0
  return function()
    count = count + 1
    return string.format("%08x%x%07x", began, number, count)
  end
end

-- Returns a function that makes new values of `size` letters and digits.
local function texts(size)
  local serial, rest = serials(), string.rep("v", size - 16)
  return function() return serial() .. rest end
end

-- The same for a service's record, escaped for a form. v2_clients.py lists records like these.
local function documents(size)
  local text = "{"
  while #text < size - 70 do
    text = text .. string.format('"url%04d": "http://10.0.0.1:8008/api", ', #text)
  end
  local before, state, after = escaped(text .. '"state": "'), texts(size - #text - 12), escaped('"}')
  return function() return before .. state() .. after end
end

-- Sets `count` keys in turn. The heads are made in advance, because wrk shares the server's CPUs.
local function changes(directory, count, query, value, rest)
  local form = "value=" .. value() .. rest
  local head = cycle(count, function(i) return put(directory .. i .. query, form):sub(1, -#form - 1) end)
  return function() return head() .. "value=" .. value() .. rest end
end

-- Follows each write of a value with `next_request`. If there is none to follow, creates a key.
local function chains(value, next_request)
  local serial, written = serials(), {}
  response = function(_, _, body)
    local key, held = body:match('"node":{"key":"([^"]*)","value":"([^"]*)"')
    if key then
      table.insert(written, {"/v2/keys" .. key, held})
    end
  end
  return function()
    local last = table.remove(written)
    if last then
      return next_request(last[1], last[2])
    end
    return put("/v2/keys/clients/chains/" .. serial() .. "?prevExist=false", "value=" .. value() .. TTL)
  end
end

local function swaps(value)
  return chains(value, function(path, held)
    return put(path .. "?prevValue=" .. held, "value=" .. value() .. TTL)
  end)
end

local function deletions(value)
  return chains(value, function(path) return wrk.format("DELETE", path, {}) end)
end

local function attempts(count, value)
  response = function(status)
    if status == 412 then
      expected_errors = expected_errors + 1
    end
  end
  return changes(LOCKS, count, "?prevExist=false", value, TTL)
end

local function refreshes(count)
  return cycle(count, function(i) return put(LOCKS .. i .. "?prevExist=true", "refresh=true" .. TTL) end)
end

local function fill(count, thread_count, form)
  local at, is_full = number, false
  local last = count + SPARE * thread_count
  -- The same value would renew the TTL, and etcdpy spares a renewed key after an outage.
  local changed = form:gsub("=v", "=w")
  return function()
    local key = at % count
    local body = at < count and form or changed
    at = at + thread_count
    if at > last and not is_full then
      is_full = true
      io.stderr:write("FULL\n") -- wrk itself sleeps until its time is over: see wrk.py
      wrk.thread:stop()
    end
    return put(filled(key), body)
  end
end

local function drawn(count, form)
  math.randomseed(number + 1)
  return function()
    local path = filled(math.random(0, count - 1))
    return form and put(path, form) or wrk.format("GET", path)
  end
end

-- The IDs have 32 hexadecimal digits, like nginx's. The time keeps those of two runs apart.
local function traced(path)
  local template = wrk.format("GET", path, {["X-Request-Id"] = "%016x%08x%08x"})
  local began, count = os.time(), 0
  return function()
    count = count + 1
    return string.format(template, began, number, count)
  end
end

function init(args)
  local mode, count, thread_count = args[1], tonumber(args[2]), tonumber(args[3])
  local size = tonumber(args[4])
  local form = "value=" .. string.rep("v", 100)
  if args[5] then
    wrk.headers["Authorization"] = args[5]
  end
  if mode == "get" then
    request = repeated("/v2/keys/bench/get")
  elseif mode == "quorum" then
    request = repeated("/v2/keys/bench/get?quorum=true")
  elseif mode == "stale" then
    request = repeated("/v2/keys/bench/get?quorum=false")
  elseif mode == "traced" then
    request = traced("/v2/keys/bench/get")
  elseif mode == "put" then
    request = turns("/v2/keys/bench/", count, "value=" .. string.rep("v", size))
  elseif mode == "set" then
    request = changes(KEYS, count, "", texts(size), "")
  elseif mode == "ttl" then
    request = changes(KEYS, count, "", texts(size), TTL)
  elseif mode == "typed" then
    wrk.headers["User-Agent"] = "curl/8.14.1"
    request = changes(KEYS, count, "", texts(size), TTL)
  elseif mode == "json" then
    request = changes(KEYS, count, "", documents(size), TTL)
  elseif mode == "swap" then
    request = swaps(texts(size))
  elseif mode == "taken" then
    request = attempts(count, texts(size))
  elseif mode == "create" then
    request = deletions(texts(size))
  elseif mode == "refresh" then
    request = refreshes(count)
  elseif mode == "list" then
    request = repeated("/v2/keys/clients/list?recursive=true&quorum=true")
  elseif mode == "read" then
    request = drawn(count, nil)
  elseif mode == "rewrite" then
    request = drawn(count, form)
  elseif mode == "expiring" then
    request = fill(count, thread_count, form .. "&ttl=" .. size)
  else
    request = fill(count, thread_count, form)
  end
end

function done(summary, latency, _)
  local errors = summary.errors
  for _, thread in ipairs(threads) do
    errors.status = errors.status - thread:get("expected_errors")
  end
  local counts, steps = {}, {}
  for i = 1, #latency do
    local us, count = latency(i)
    local step = math.floor(math.log(math.max(us, 1)) / math.log(1.02))
    counts[step] = (counts[step] or 0) + count
  end
  for step, count in pairs(counts) do
    table.insert(steps, string.format('"%d": %d', step, count))
  end
  io.write(string.format(
    'RESULT {"requests": %d, "duration_us": %d, "max_us": %d, "errors": %d, "steps": {%s}}\n',
    summary.requests, summary.duration, latency.max,
    errors.connect + errors.read + errors.write + errors.status + errors.timeout,
    table.concat(steps, ", ")))
end
