"""How HAProxy holds a request while its route is paused or has no server.  HAProxy 2.6 has no rule that waits."""

from __future__ import annotations

from collections.abc import Iterator

from .proxy import HOLD_S

SCRIPT = "waiting_room.lua"
#: The server of each route that leads to the room.
SERVER = "hold"
#: The open requests of a route beyond which no more are held, so that one route cannot take all connections.
HELD_MAX = 5000
#: The part of HAProxy's connections that the room may have; each of its requests has another one, from the client.
ROOM_SHARE = 0.25
#: Milliseconds between two looks of a request at its route.
POLL_MS = 100
#: When a request was first held, in seconds since 1970; it may enter the room again.  Clients cannot set it.
HEADER = "x-forwarded-held-since"
#: Leads from the backend of a paused route to the time when its pause lapses, in milliseconds since 1970.
PAUSES_MAP = "pauses.map"
#: Seconds after which a pause lapses unless the host renews it.
LAPSE_S = 15


def pause_rules(timeout_s: int) -> Iterator[str]:
    """Yield the lines of a backend that send requests to the room during a pause, unless they come from there."""
    condition = f"if {{ be_name,map_str_int({PAUSES_MAP}),sub(txn.began) gt 0 }} !{{ var(txn.proceed) -m found }}"
    yield ".if feature(LUA)"
    if timeout_s:
        yield f"http-request set-timeout server {timeout_s + HOLD_S}s {condition}"
    yield f"use-server {SERVER} {condition}"
    yield ".endif"


def script() -> str:
    """The action ``await_server``, which sets ``txn.proceed`` unless the request must fail."""
    return f"""\
-- Written by Argosy; changes are overwritten.
local latest = {{}}
local capacity
local pauses = Map.new("{PAUSES_MAP}", Map._str)

-- The figures of a backend, read at most every 10 ms.
local function figures(name)
  local now = core.now()
  local tick = now.sec * 100 + now.usec // 10000
  if not latest[name] or latest[name].tick ~= tick then
    local stats = core.backends[name]:get_stats()
    latest[name] = {{tick = tick, is_held = stats.act == 0 and stats.bck > 0, requests = stats.scur}}
  end
  return latest[name]
end

local function is_paused(txn, name)
  return tonumber(pauses:lookup(name) or 0) > txn.f:date() * 1000
end

core.register_action("await_server", {{"http-req"}}, function(txn)
  local name = txn:get_var("txn.backend")
  local deadline = tonumber(txn.sf:req_fhdr("{HEADER}")) + {HOLD_S}
  capacity = capacity or core.get_info().Maxconn * {ROOM_SHARE}
  local is_full = txn.f:fe_conn() > capacity or figures(name).requests > {HELD_MAX}
  repeat
    if is_full or core.now().sec >= deadline then
      -- A route that is only paused has servers, which may be able to answer.
      if figures(name).is_held then return end
      break
    end
    core.msleep({POLL_MS})
  until txn.sf:stopping() == "1" or not (figures(name).is_held or is_paused(txn, name))
  txn:set_var("txn.proceed", true)
end)
"""
