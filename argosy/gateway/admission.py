"""What the flags of the executable ``etcd`` keep from HTTP requests: paths, host names, and origins of pages."""

from __future__ import annotations

from collections.abc import Callable

from .http.request import Request
from .settings import ApiSettings
from .status import CORS, TEXT

Dispatch = Callable[[Request], None]


def admitting(settings: ApiSettings, dispatch: Dispatch) -> Dispatch:
    """``dispatch`` behind the checks that the settings ask for; by default there are none."""
    origins = settings.origins
    names = settings.host_names
    hidden = settings.hidden_paths
    if origins is None and names is None and not hidden:
        return dispatch

    def admit(request: Request) -> None:
        if origins is not None and (origin := request.header("origin")) in origins:
            request.more_headers = {**CORS, "Access-Control-Allow-Origin": origin, "Vary": "Origin"}
        if names is not None and not request.caller.has_tls and _host_name(request) not in names:
            request.answer(421, b"the Host header of this request is not in --host-whitelist\n", TEXT)
        elif request.path.startswith(hidden):
            request.answer(404, b"404 page not found\n", TEXT)
        else:
            dispatch(request)

    return admit


def _host_name(request: Request) -> str:
    host = request.header("host").lower()
    return host[1:].partition("]")[0] if host.startswith("[") else host.partition(":")[0]
