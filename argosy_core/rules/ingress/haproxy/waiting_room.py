"""How HAProxy holds a request while its route is paused or has no server.  HAProxy 2.6 has no rule that waits.

See docs/decisions/ingress.md#the-waiting-room-is-a-queue.

The room cannot see a client leave, because the route's backend lies between them and must not pass a disconnect on.
So a request for a waiting route takes a relay that does end with its client, and the room watches that relay in a
stick table. The frontend first waits briefly, so that a beacon's disconnect has arrived and keeps it out of that
relay. HAProxy 3 notices it only in the relay, so the room also ignores a disconnect in the first second.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...unitfile.ingress.route_options import LONGEST_HOLD_S
from ..proxy import HOLD_S

SCRIPT = "waiting_room.lua"
#: The server of each route that leads to the room.
SERVER = "hold"
#: The open requests of a route beyond which no more are held, so that one route cannot take all connections.
HELD_MAX = 5000
#: The part of HAProxy's connections that the room may have.  Each of its requests has two more, on its way there.
ROOM_SHARE = 1 / 6
#: Milliseconds between two looks of a request at its route, and at the head of a queue that moves.
POLL_MS = 100
TICK_MS = 10
#: The released requests that may await the answer of one instance, and of a whole route.  Both fit usual listen queues.
WINDOW = 40
ROUTE_WINDOW_MAX = 400
#: Seconds without an answer to a request, or to one ahead of it, after which it counts as a long poll.
ANSWER_S = 2
#: Seconds for which a request's turn is kept, and for which a queue survives the failure of its instance.
TURN_S = 0.5
RELAPSE_S = 5
#: Seconds that a request may wait in all, which lets a full room empty at one window in ``ANSWER_S``.
WAIT_S_MAX = HOLD_S + HELD_MAX * ANSWER_S // WINDOW
#: The same with the longest ``hold=`` and ``finish=``.
LONGEST_WAIT_S = WAIT_S_MAX - HOLD_S + LONGEST_HOLD_S
#: Seconds that a client must have waited for its leaving to cancel the request.  A beacon leaves at once.
PATIENCE_S = 1
#: When a request was first held, in seconds since 1970; it may enter the room again.  Clients cannot set it.
HEADER = "x-forwarded-held-since"
#: Names a request that has arrived while its route was waiting.  Clients cannot set it either.
ID_HEADER = "x-forwarded-held-id"
#: The table that counts the clients which are still connected, by that name.
CLIENTS = "waiting-clients"
CLIENTS_SECTION = f"""\
backend {CLIENTS}
  stick-table type string len 40 size 1m expire 1m store conn_cur"""
#: Has the backend of each held route, with the time when its pause lapses in milliseconds since 1970, or else 0.
#: It also has an entry from :func:`exemption` for each address that a pause does not hold,
#: and one from :func:`hold_entry` for each route with its own time.
PAUSES_MAP = "pauses.map"
#: Seconds after which a pause lapses unless the host renews it.
LAPSE_S = 15


def exemption(backend: str, address: str) -> str:
    """Return the key in :data:`PAUSES_MAP` that lets the requests from an address pass."""
    return f"{backend}@{address}"


def hold_entry(backend: str) -> str:
    """Return the key in :data:`PAUSES_MAP` of the seconds for which a request may be held."""
    return f"hold@{backend}"


def pause_rules(timeout_s: int) -> Iterator[str]:
    """Yield the lines of a backend that send the requests of a waiting route to the room, unless they come from it.

    With ``timeout_s``, their time in the room does not count towards that timeout of the route.
    """
    is_paused = f"{{ be_name,map_str_int({PAUSES_MAP}),sub(txn.began) gt 0 }}"
    is_new = "!{ var(txn.proceed) -m found }"
    condition = f"{is_paused} {is_new} || {{ req.fhdr({ID_HEADER}) -m found }} {is_new}"
    yield ".if feature(LUA)"
    if timeout_s:
        yield f"http-request set-timeout server {timeout_s + LONGEST_WAIT_S}s if {condition}"
    yield f"use-server {SERVER} if {condition}"
    yield ".endif"


def arrival_rules(backend: str, relays_map: str) -> str:
    """Return the lines of a frontend that let the room see whether a client is still there.

    ``backend`` is the sample with the request's backend.  ``relays_map`` leads from it to a relay that ends a request
    when its client leaves.
    """
    has_stayed = f"{{ var(txn.watched),map_str({relays_map}) -m found }} !{{ stopping }} !needs_connection"
    return f"""\
.if feature(LUA)
  http-request set-var(txn.backend) {backend} if {{ {backend},map_str({PAUSES_MAP}) -m found }}
  http-request lua.note_arrival if {{ var(txn.backend) -m found }}
  http-request set-var(txn.relay) var(txn.watched),map_str({relays_map}) if {has_stayed}
  http-request track-sc1 req.fhdr({ID_HEADER}) table {CLIENTS} if {has_stayed}
.endif"""


def script() -> str:
    """Return the actions.  ``await_server`` sets ``txn.proceed`` unless the request must fail or is abandoned."""
    return f"{_queues()}\n{_actions()}"


def _queues() -> str:
    return f"""\
-- Written by Argosy; changes are overwritten.
local queues = {{}}
local capacity
local pauses = Map.new("{PAUSES_MAP}", Map._str)

local function clock()
  local now = core.now()
  return now.sec + now.usec / 1000000
end

-- Returns how many more requests fit the window.  Each open long poll leaves it, and widens it by one.
local function free_places(queue, now)
  local taken = 0
  for ticket, expiry in pairs(queue.turns) do
    if expiry < now then queue.turns[ticket] = nil else taken = taken + 1 end
  end
  for release, expiry in pairs(queue.window) do
    if expiry < now then
      queue.window[release] = nil
      queue.polls[release] = true
      queue.poll_count = queue.poll_count + 1
    else
      taken = taken + 1
    end
  end
  if queue.servers == 0 or queue.called == queue.issued then
    queue.polls = {{}}
    queue.poll_count = 0
  end
  return math.min({WINDOW} * queue.servers + queue.poll_count, {ROUTE_WINDOW_MAX}) - taken
end

-- Gives the next tickets their turn, as far as the window has room.
local function advance(queue, now)
  local room = free_places(queue, now)
  while room > 0 and queue.called < queue.issued do
    queue.called = queue.called + 1
    if queue.waiting[queue.called] then
      queue.waiting[queue.called] = nil
      queue.turns[queue.called] = now + {TURN_S}
      queue.moved_at = now
      room = room - 1
    end
  end
end

-- The queue of a backend, with figures that are at most one tick old.
local function queue_of(name, now)
  queues[name] = queues[name] or {{
    issued = 0, called = 0, waiting = {{}}, turns = {{}},  -- by ticket
    released = 0, window = {{}}, polls = {{}}, poll_count = 0,  -- by the order of release
    read_at = 0, moved_at = 0,
  }}
  local queue = queues[name]
  if math.abs(now - queue.read_at) >= {TICK_MS / 1000} then
    local stats = core.backends[name]:get_stats()
    queue.servers = stats.act
    queue.requests = stats.scur
    queue.is_held = stats.act == 0 and stats.bck > 0
    queue.is_paused = tonumber(pauses:lookup(name) or 0) > now * 1000
    queue.hold_s = tonumber(pauses:lookup("{hold_entry("")}" .. name) or {HOLD_S})
    queue.read_at = now
    if not queue.is_paused then advance(queue, now) end
  end
  return queue
end
"""


def _actions() -> str:
    return f"""\
local function is_exempt(txn, name)
  return pauses:lookup(name .. "@" .. txn.sf:req_fhdr("x-real-ip")) ~= nil
end

-- HAProxy 2.6 ends this action if the client closes its side, so that a beacon is not watched.
core.register_action("note_arrival", {{"http-req"}}, function(txn)
  local name = txn:get_var("txn.backend")
  local queue = queue_of(name, clock())
  if queue.is_held or queue.is_paused and not is_exempt(txn, name) then
    txn.http:req_set_header("{ID_HEADER}", txn.sf:uuid())
    core.msleep({POLL_MS})
    txn:set_var("txn.watched", name)
  end
end)

-- Waits for a ticket's turn, and returns the variable that says what happens next, or nothing for a failure.
local function await_turn(txn, name, ticket)
  local held_since = tonumber(txn.sf:req_fhdr("{HEADER}"))
  local id = txn.sf:req_fhdr("{ID_HEADER}")
  local entered = clock()
  local is_patient = false
  while true do
    local now = clock()
    local queue = queue_of(name, now)
    if id ~= "" and (tonumber(txn.c:table_conn_cur(id, "{CLIENTS}")) or 0) > 0 then
      is_patient = now - entered >= {PATIENCE_S} - {2 * POLL_MS / 1000}
    elseif is_patient then
      return "txn.abandoned"
    end
    local deadline = held_since + queue.hold_s
    local pause_ms = {POLL_MS}
    if txn.sf:stopping() == "1" then
      return "txn.proceed"
    elseif queue.is_held then
      if now >= deadline and now >= queue.moved_at + {RELAPSE_S} then return end
    elseif queue.is_paused then
      -- The route has servers, which may be able to answer.
      if now >= deadline or is_exempt(txn, name) then return "txn.proceed" end
    elseif ticket <= queue.called or queue.servers == 0 then
      return "txn.proceed"
    elseif ticket <= queue.called + {2 * WINDOW} * queue.servers then
      pause_ms = {TICK_MS}
    end
    core.msleep(pause_ms)
  end
end

core.register_action("await_server", {{"http-req"}}, function(txn)
  local name = txn:get_var("txn.backend")
  local queue = queue_of(name, clock())
  capacity = capacity or core.get_info().Maxconn * {ROOM_SHARE}
  if txn.f:fe_conn() > capacity or queue.requests > {HELD_MAX} then
    if not queue.is_held then txn:set_var("txn.proceed", true) end
    return
  end
  local ticket = queue.issued + 1
  queue.issued = ticket
  queue.waiting[ticket] = true
  -- The figures may be from before the failure that has brought the request here.
  core.msleep({TICK_MS})
  local outcome = await_turn(txn, name, ticket)
  queue.waiting[ticket] = nil
  queue.turns[ticket] = nil
  if outcome == "txn.proceed" and ticket <= queue.called then
    queue.released = queue.released + 1
    queue.window[queue.released] = clock() + {ANSWER_S}
    txn:set_var("txn.release", queue.released)
  end
  if outcome then txn:set_var(outcome, true) end
end)

core.register_action("note_answer", {{"http-res"}}, function(txn)
  local queue = queues[txn:get_var("txn.backend")]
  local release = txn:get_var("txn.release")
  if queue.polls[release] then
    queue.polls[release] = nil
    queue.poll_count = queue.poll_count - 1
  elseif queue.window[release] then
    queue.window[release] = nil
    -- Later requests may only have stood behind this one in the instance's listen queue.
    local expiry = clock() + {ANSWER_S}
    for later in pairs(queue.window) do
      if later > release then queue.window[later] = expiry end
    end
  end
end)
"""
