"""Calls a plugin of apprise, and explains its failure without quoting it.

Usual spellings of URLs that apprise would misread or reject are rewritten first.

Apprise's log and its exceptions contain URLs, tokens and the answers of servers. They are only matched against
known causes here, and never passed on.
"""

from __future__ import annotations

import logging
import re
from dataclasses import replace
from importlib import import_module
from typing import Any

lazy from apprise import Apprise, AppriseAsset, AppriseAttachment

from argosy_core.rules.notify.messages import TITLE_CHARS_MAX
from argosy_core.rules.notify.port import Message, Outcome
from argosy_core.rules.notify.services import LOCAL_PLUGINS, SERVICES, Service, service_of

#: Seconds to wait for a connection, and for each answer, unless the URL says otherwise.
CONNECT_S = 10
READ_S = 15
#: Plugins that by default send a test or an end only for an alert which the same process has opened, and else report
#: success without a request.
_ONLY_NEW = ("jira", "opsgenie")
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
_HTTP_STATUS = re.compile(r"error=([1-5]\d\d)\b")
_SMTP_STATUS = re.compile(r"\(([45]\d\d), b?['\"]")


class _Failures(logging.Handler):
    """Keeps warnings, and the exceptions that apprise logs for debugging; other records have the message's text."""

    def __init__(self) -> None:
        super().__init__()
        self.text = ""

    def emit(self, record: logging.LogRecord) -> None:
        text = record.getMessage()
        if (record.levelno >= logging.WARNING and "DEPRECAT" not in record.levelname) or text.startswith(
            "Socket Exception"
        ):
            self.text += text + "\n"


def attempt(url: str, message: Message | None) -> Outcome:
    """Send a message; without one, only check the URL."""
    logger = logging.getLogger("apprise")
    failures = _Failures()
    logger.setLevel(logging.DEBUG)
    logger.handlers = [failures]
    logger.propagate = False
    try:
        kind, service = _find(url)
        plugin = _load(for_apprise(url, service), kind, service, failures)
    except ValueError as error:
        return Outcome(str(error))
    except ImportError:
        return Outcome("the Python package apprise is missing on this host: pip install apprise")
    if message is None:
        return Outcome(service=service.name, chars_max=_chars_max(plugin))
    try:
        if _send(plugin, message):
            return Outcome()
    except Exception as error:
        failures.text += str(error)
    return _explain(failures.text, len(plugin) > 1)


def _find(url: str) -> tuple[Any, Service]:
    """The class of a URL's plugin.  For a service with a row only its module is imported, and else all of them."""
    if (service := service_of(url)).plugin:
        module, _, name = service.plugin.partition(".")
        return getattr(import_module(f"apprise.plugins.{module}"), name), service
    manager = import_module("apprise.manager_plugins").NotificationManager()
    scheme = url.partition(":")[0].lower()
    if _is_native(url):
        kind = next((one for one in manager.plugins() if _reads(one, url)), None)
        if kind is None:
            hint = "for a webhook, write jsons://HOST/PATH (json:// without TLS)"
            raise ValueError(f"a URL with {scheme}:// does not say in which format to send; {hint}")
    elif scheme in manager:
        kind = manager[scheme]
    else:
        raise ValueError("apprise knows no service with the URL's scheme; 'argosy notify add --help' shows examples")
    module = kind.__module__.split(".")[2]
    if module in LOCAL_PLUGINS:
        raise ValueError(f"Argosy does not allow URLs of {module}: it acts on the leader's machine, or needs its files")
    if not kind.enabled:
        needed = kind.requirements.get("packages_required") or "more Python packages"
        raise ValueError(f"URLs of {module} need {needed}; install that with pip on each voter")
    rows = (one for one in SERVICES.values() if one.plugin == f"{module}.{kind.__name__}")
    return kind, next(rows, replace(service, name=module))


def _is_native(url: str) -> bool:
    """Whether a URL is as its service hands it out."""
    return url.lower().startswith(("http:", "https:"))


def _reads(kind: Any, url: str) -> bool:
    try:
        return bool(kind.parse_native_url(url))
    except Exception:
        return False


def _chars_max(plugin: Any) -> int:
    """Leaves room for the title and for escapes.  Of an SMS, apprise keeps the beginning, which is the title."""
    return min(max((int(plugin.body_maxlen) - TITLE_CHARS_MAX) * 3 // 4, 200), 30_000)


def _load(url: str, kind: Any, service: Service, failures: _Failures) -> Any:
    failures.text = ""  # of the plugins that have rejected the URL
    invalid = ValueError(f"the URL is not valid for {service.name}; 'argosy notify add --help' shows examples")
    parse = kind.parse_native_url if _is_native(url) else kind.parse_url
    try:
        settings = parse(url.replace("/#", "/%23"))  # as apprise does, for the names of channels
    except Exception:
        raise invalid from None
    if not settings:
        raise invalid
    service.check_options(settings.get("qsd", ()))  # before the constructor, which opens the files that options name
    if service.name in _ONLY_NEW and settings.setdefault("action", "new") != "new":
        raise ValueError(f"the URL has an option that Argosy does not allow for {service.name}: action")
    if service.name == "discord":  # For a thread, apprise would choose Markdown, and look for mentions in the text.
        settings["format"] = "text"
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
    if any(isinstance(value, AppriseAttachment) and len(value) for value in vars(plugin).values()):
        raise ValueError(f"the URL has an option that Argosy does not allow for {service.name}: it names a file")
    if failures.text or getattr(plugin, "topics", None) == []:  # it has dropped a recipient or an option, or has none
        raise invalid
    return plugin


def _send(plugin: Any, message: Message) -> bool:
    """Through ``Apprise``: not every plugin escapes text if it is called by itself."""
    sender = Apprise(plugin, asset=plugin.asset)
    return bool(sender.notify(message.body, message.title, notify_type=message.level, body_format="text"))


def known_cause(text: str) -> Outcome | None:
    """Return the fixed sentence for a failed connection, if the text of the failure has a known cause."""
    return next((cause for pattern, cause in _CAUSES if re.search(pattern, text)), None)


def _explain(log: str, has_several_recipients: bool) -> Outcome:
    if status := _HTTP_STATUS.search(log):
        outcome = Outcome(f"the server answered with HTTP status {status[1]}")
    elif status := _SMTP_STATUS.search(log):
        hint = "; check the user and the password" if status[1] in ("530", "534", "535") else ""
        outcome = Outcome(f"the server answered with SMTP status {status[1]}{hint}")
    else:
        unknown = Outcome("the server has not confirmed the message", may_have_arrived=True)
        outcome = known_cause(log) or unknown
    return Outcome(outcome.error, outcome.may_have_arrived or (has_several_recipients and status is not None))


_URL = re.compile(r"(?P<scheme>[^:]*://)(?P<authority>[^/?]*)(?P<path>[^?]*)\??(?P<query>.*)")


def for_apprise(url: str, service: Service) -> str:
    """Return the URL as apprise expects it."""
    parts = _URL.fullmatch(url)
    if parts is None:
        return url
    login, _, host = parts["authority"].rpartition("@")
    if service.name == "mail" and "@" in login:  # Many providers' user names are addresses.
        return f"{parts['scheme']}{login.replace('@', '%40')}@{host}{url[parts.end('authority') :]}"
    if service.name == "discord":
        return re.sub(r"(?<=[?&])thread_id=", "thread=", url)
    options = {option.partition("=")[0].lower() for option in parts["query"].split("&")}
    # Without a path, apprise takes the host for a topic of the public server. No topic has a dot or a port.
    is_server = ("." in host or ":" in host) and host.lower() != "ntfy.sh"
    if service.name == "ntfy" and is_server and "to" in options and "mode" not in options:
        return f"{url}&mode=private"
    return url
