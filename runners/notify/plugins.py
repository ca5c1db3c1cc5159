"""Calls a plugin of apprise, and explains its failure without quoting it.

Apprise's log and its exceptions contain URLs, tokens and the answers of servers.  They are only matched against known
causes here, and never passed on.
"""

from __future__ import annotations

import logging
import re
from importlib import import_module
from typing import Any

from fleet.notify.port import Message, Outcome
from fleet.notify.services import Service, service_of

#: Seconds to wait for a connection, and for each answer, unless the URL says otherwise.
CONNECT_S, READ_S = 10, 15
#: Patterns in apprise's log, and what each means; the first that matches counts.
_CAUSES = (
    (r"CERTIFICATE_VERIFY_FAILED", Outcome("the server's certificate is not trusted, or is for another name")),
    (r"\[SSL|SSLError", Outcome("TLS has failed; check whether the server uses it on this port")),
    (r"ProxyError", Outcome("the proxy cannot be reached, or refuses the connection")),
    (r"Connection refused", Outcome("the connection was refused")),
    (r"Name or service not known|name resolution|No address associated", Outcome("the host name does not resolve")),
    (r"unreachable|No route to host", Outcome("there is no route to the server")),
    (r"ConnectTimeout", Outcome("the server does not accept the connection in time")),
    (r"STARTTLS", Outcome("the server does not offer STARTTLS")),
    (r"AUTH extension|authentication method", Outcome("the server offers no way to log in; it may require TLS")),
    (r"timed out", Outcome("the server does not answer in time", may_have_arrived=True)),
)
_HTTP_STATUS, _SMTP_STATUS = re.compile(r"error=([1-5]\d\d)\b"), re.compile(r"\(([45]\d\d), b?['\"]")


class _Failures(logging.Handler):
    """Keeps warnings, and the exceptions that apprise logs for debugging; other records have the message's text."""

    def __init__(self) -> None:
        super().__init__()
        self.text = ""

    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        if record.levelno >= logging.WARNING or text.startswith("Socket Exception"):
            self.text += text + "\n"


def attempt(url: str, message: Message | None) -> Outcome:
    """Send a message; without one, only check the URL."""
    logger, failures = logging.getLogger("apprise"), _Failures()
    logger.setLevel(logging.DEBUG)
    logger.handlers, logger.propagate = [failures], False
    try:
        plugin = _load(url, service_of(url), failures)
    except ValueError as error:
        return Outcome(str(error))
    except ImportError:
        return Outcome("the Python package apprise is missing on this host: pip install apprise")
    if message is None:
        return Outcome()
    try:
        if _send(plugin, message):
            return Outcome()
    except Exception as error:
        failures.text += str(error)
    return _explain(failures.text, len(plugin) > 1)


def _load(url: str, service: Service, failures: _Failures) -> Any:
    """The plugin for a URL.  Only its module is imported, where apprise itself would import all."""
    from apprise import AppriseAsset

    module, _, name = service.plugin.partition(".")
    kind = getattr(import_module(f"apprise.plugins.{module}"), name)
    invalid = ValueError(f"the URL is not valid for {service.name}; 'argosy notify add --help' shows examples")
    parse = kind.parse_native_url if url.lower().startswith("https:") else kind.parse_url
    try:
        settings = parse(url.replace("/#", "/%23"))  # as apprise does, for the names of channels
    except Exception:
        raise invalid from None
    if not settings:
        raise invalid
    service.check_options(settings["qsd"])  # before the constructor, which opens the files that options name
    asset = AppriseAsset(
        async_mode=False,
        app_id="Argosy",
        app_desc="Argosy",
        app_url="",
        image_url_mask="",
        image_url_logo="",
        image_path_mask=False,
    )
    try:
        plugin = kind(**{"cto": CONNECT_S, "rto": READ_S, **settings, "asset": asset, "overflow": "truncate"})
    except Exception:
        raise invalid from None
    if failures.text or getattr(plugin, "topics", None) == []:  # it has dropped a recipient or an option, or has none
        raise invalid
    return plugin


def _send(plugin: Any, message: Message) -> bool:
    """Through ``Apprise``: not every plugin escapes text if it is called by itself."""
    from apprise import Apprise

    sender = Apprise(plugin, asset=plugin.asset)
    return bool(sender.notify(message.body, message.title, notify_type=message.level, body_format="text"))


def _explain(log: str, has_several_recipients: bool) -> Outcome:
    if status := _HTTP_STATUS.search(log):
        outcome = Outcome(f"the server answered with HTTP status {status[1]}")
    elif status := _SMTP_STATUS.search(log):
        hint = "; check the user and the password" if status[1] in ("530", "534", "535") else ""
        outcome = Outcome(f"the server answered with SMTP status {status[1]}{hint}")
    else:
        unknown = Outcome("the server has not confirmed the message", may_have_arrived=True)
        outcome = next((cause for pattern, cause in _CAUSES if re.search(pattern, log)), unknown)
    return Outcome(outcome.error, outcome.may_have_arrived or (has_several_recipients and status is not None))
