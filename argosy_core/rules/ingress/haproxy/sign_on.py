"""How HAProxy asks a login service about each request of a route with ``auth=``.

The question enters HAProxy again, so that the login service's instances are balanced, checked and withdrawn like those
of a route.

A rule after the Lua action refuses every request that the action has not admitted, so an error in Lua fails closed.
No answer is cached, because a cache would admit a user who has signed out. HAProxy's SPOE would need an agent that
speaks its protocol, and the usual login services do not.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...network.resolv_conf import DOMAIN
from ...unitfile.ingress.route_options import FRAMING, SignOn

SCRIPT = "sign_on.lua"
SOCKET = "questions.sock"
#: Seconds of silence from a login service after which the visitor gets 503.
ANSWER_S = 10
#: The bytes of a refusal's headers and body that fit into one of HAProxy's buffers.
REFUSAL_BYTES_MAX = 36 << 10
#: The most cookies of an admitting answer that reach the visitor.
COOKIES_MAX = 8
#: Headers that some shared caches obey instead of ``Cache-Control``.
_OF_SHARED_CACHES = "^((.*-)?cdn-cache-control|surrogate-control|edge-control|x-accel-expires)$"
#: Names the login service of a question, and marks the answers that really come from it.
_HEADER = "x-argosy-login"
#: Headers of a visitor's request that would make the question seem to have a body.
_OF_BODY = (*FRAMING, "expect", "content-type", "content-encoding", "http2-settings")


def login_name(auth: SignOn) -> str:
    """Return the name under which the proxy has the servers of a login service.  No route can have it."""
    return f"login:{auth.authority}"


def login_service(auth: SignOn | None) -> str:
    """Return the cluster's service that a route asks, or an empty string if it asks none or another host."""
    return auth.host.removesuffix(f".{DOMAIN}") if auth and auth.host.endswith(f".{DOMAIN}") else ""


def frontend(bind: str) -> str:
    """Return the section that receives the questions."""
    return f"""\
frontend questions
  bind {bind}
  http-request set-var(txn.login) req.fhdr({_HEADER})
  http-request del-header {_HEADER}
  http-response set-header {_HEADER} answered
  use_backend %[var(txn.login)]
"""


def backend_rules() -> list[str]:
    """Return the lines of a login service's backend.  A question has no side effects, so it may be repeated."""
    return ["http-reuse always", "retries 2", "retry-on conn-failure empty-response", f"timeout server {ANSWER_S}s"]


def cookie_rules() -> Iterator[str]:
    """Give the visitor the cookies with which the login service has renewed a session, and forbid caching them."""
    is_renewed = "if { var(txn.cookie_1) -m found }"
    yield f"http-after-response set-header cache-control private,no-store {is_renewed}"
    yield f"http-after-response del-header '{_OF_SHARED_CACHES}' -m reg {is_renewed}"
    yield "http-after-response strict-mode off"  # A cookie for which the buffer has no room must not fail the request.
    for number in range(1, COOKIES_MAX + 1):
        cookie = f"var(txn.cookie_{number})"
        yield f"http-after-response add-header set-cookie %[{cookie}] if {{ {cookie} -m found }}"


def _lua_set(names: tuple[str, ...]) -> str:
    return "{" + ", ".join(f'["{name}"] = true' for name in names) + "}"


def script(socket: str) -> str:
    """Return the action ``ask_login``.  It sets ``txn.is_admitted``, or passes a refusal on to the visitor.

    Its arguments are the login service's backend and URL, and the identity's headers, separated by commas.
    """
    return f"""\
-- Written by Argosy; changes are overwritten.
local of_body = {_lua_set(_OF_BODY)}
local framing = {_lua_set((*FRAMING, _HEADER))}

-- HAProxy numbers the values of a header from 0.
local function listed(values)
  return values and table.move(values, 0, #values, 1, {{}}) or {{}}
end

local function question(txn, backend)
  local headers = {{}}
  for name, values in pairs(txn.http:req_get_headers()) do
    if not of_body[name] and name ~= "host" then headers[name] = listed(values) end
  end
  headers["x-forwarded-for"] = headers["x-real-ip"]
  headers["x-forwarded-method"] = {{txn.sf:method()}}
  headers["x-forwarded-uri"] = {{txn.sf:pathq()}}
  headers["{_HEADER}"] = {{backend}}
  return headers
end

local function refuse(txn, answer)
  local reply = txn:reply({{status = answer.status}})
  local body = answer.body or ""
  local size = #body
  for name, values in pairs(answer.headers) do
    for _, value in ipairs(listed(values)) do size = size + #name + #value end
  end
  local fits = size <= {REFUSAL_BYTES_MAX}
  for name, values in pairs(answer.headers) do
    if not framing[name] and (fits or name ~= "content-encoding") then
      for _, value in ipairs(listed(values)) do reply:add_header(name, value) end
    end
  end
  if fits then reply:set_body(body) end
  txn:set_var("txn.reason", "stranger")
  txn:done(reply)
end

core.register_action("ask_login", {{"http-req"}}, function(txn, backend, url, identity)
  local request = {{url = url, dst = "{socket}", headers = question(txn, backend), timeout = {2000 * ANSWER_S}}}
  local answer = core.httpclient():get(request)
  if not (answer and answer.headers and answer.headers["{_HEADER}"]) then return end
  if answer.status < 200 or answer.status > 299 then return refuse(txn, answer) end
  for name in identity:gmatch("[^,]+") do
    txn.http:req_del_header(name)
    for _, value in ipairs(listed(answer.headers[name])) do txn.http:req_add_header(name, value) end
  end
  for number, cookie in ipairs(listed(answer.headers["set-cookie"])) do
    if number <= {COOKIES_MAX} then txn:set_var("txn.cookie_" .. number, cookie) end
  end
  txn:set_var("txn.is_admitted", true)
end, 3)
"""
