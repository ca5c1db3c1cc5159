"""The script with which HAProxy holds a request until its route has a server.  HAProxy 2.6 has no rule that waits."""

from __future__ import annotations

from .proxy import HOLD_S

SCRIPT = "waiting_room.lua"
#: The open requests of a route beyond which no more are held, so that one route cannot take all connections.
HELD_MAX = 5000
#: The part of HAProxy's connections that the room may have; each of its requests has another one, from the client.
ROOM_SHARE = 0.25
#: Milliseconds between two looks of a request at its route.
POLL_MS = 100
#: When a request was first held, in seconds since 1970; it may enter the room again.  Clients cannot set it.
HEADER = "x-forwarded-held-since"


def script() -> str:
    """The action ``await_server``, which sets ``txn.proceed`` unless the request must fail."""
    return f"""\
-- Written by Argosy; changes are overwritten.
local latest = {{}}
local capacity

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

core.register_action("await_server", {{"http-req"}}, function(txn)
  local name = txn:get_var("txn.backend")
  local deadline = tonumber(txn.sf:req_fhdr("{HEADER}")) + {HOLD_S}
  capacity = capacity or core.get_info().Maxconn * {ROOM_SHARE}
  if txn.f:fe_conn() > capacity or figures(name).requests > {HELD_MAX} then return end
  repeat
    if core.now().sec >= deadline then return end
    core.msleep({POLL_MS})
  until txn.sf:stopping() == "1" or not figures(name).is_held
  txn:set_var("txn.proceed", true)
end)
"""
