"""The services that notifications may go to, and the options that their URLs may have.

The most common ones have a row here, which says how to write for them.  Apprise's other services are accepted too,
unless they act on the machine or need its files: any voter may have to send.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass

#: The longest URL, in characters.
URL_CHARS_MAX = 4096
#: Options of every service: certificate checks, redirects, the two timeouts, and parts of the authority.
_COMMON = "verify redirect cto rto user pass password port"
#: Options that begin with one of these set a header, a query parameter, or a field of the payload.
_PREFIXES = ("+", "-", ":")
_SCHEME = re.compile(r"([a-z][a-z0-9]{0,19})://", re.IGNORECASE)
#: The modules below ``apprise.plugins`` that write to the machine's desktop, log or devices, or need a file on it.
LOCAL_PLUGINS = frozenset("blink1 dbus fcm glib gnome macosx syslog vapid windows".split())
#: Options that no service may have: they name files, hide failures, repeat attempts, or change how text is read.
_REFUSED = "attach emojis format keyfile optional overflow pgp pgpkey pgppub pgpprv retry subfile wait wkd".split()


@dataclass(frozen=True, slots=True)
class Service:
    """A plugin of apprise, and how text must be written for it."""

    name: str
    plugin: str = ""  # MODULE.CLASS below apprise.plugins; empty if apprise has to find it
    schemes: str = ""
    options: str = ""  # empty: all that are not refused
    chars_max: int = 30_000  # of a message
    #: The service reads Markdown, and apprise does not escape it.
    needs_fence: bool = False
    has_mentions: bool = True
    #: A pattern of the https:// URLs that the service hands out, where apprise reads those.
    native: str = ""

    def check_options(self, keys: Collection[str]) -> None:
        """Raise ``ValueError`` for an option that is not allowed; an unknown one may be part of a password."""
        if not self.options:
            if refused := [name for name in _REFUSED if name in map(str.lower, keys)]:
                raise ValueError(f"the URL has an option that Argosy does not allow for {self.name}: {refused[0]}")
            return
        accepted = {*self.options.split(), *_COMMON.split()}
        if any(key and (key[0] if key.startswith(_PREFIXES) else key) not in accepted for key in keys):
            names = ", ".join(f"{key}NAME" if key in _PREFIXES else key for key in sorted(accepted))
            raise ValueError(f"the URL has an option that Argosy does not allow for {self.name}; allowed are {names}")


_ALL = (
    Service("mail", "email.NotifyEmail", "mailto mailtos", "to cc bcc from name reply smtp mode +", has_mentions=False),
    Service("slack", "slack.NotifySlack", "slack", "to token mode footer", 7000, native=r"hooks\.slack(-gov)?\.com/"),
    Service("json", "custom_json.NotifyJSON", "json jsons", "method + - :"),
    Service("form", "custom_form.NotifyForm", "form forms", "method + - :"),
    Service("xml", "custom_xml.NotifyXML", "xml xmls", "method + - :"),
    Service("mattermost", "mattermost.NotifyMattermost", "mmost mmosts", "to channel channels botname", 3700, True),
    Service(
        name="discord",
        plugin="discord.NotifyDiscord",
        schemes="discord",
        options="botname thread",
        chars_max=1700,
        needs_fence=True,
        native=r"discord(app)?\.com/",
    ),
    Service("telegram", "telegram.NotifyTelegram", "tgram telegram", "to topic thread silent", 3700),
    Service("ntfy", "ntfy.NotifyNtfy", "ntfy ntfys", "to mode auth token priority tags", 3700),
    Service("gotify", "gotify.NotifyGotify", "gotify gotifys", "priority"),
    Service("pushover", "pushover.NotifyPushover", "pover", "to priority sound", 1000),
)
SERVICES = {service.name: service for service in _ALL}


def check_characters(url: str) -> None:
    """Raise ``ValueError``, without any part of the URL, if it is too long or is not one word."""
    if len(url) > URL_CHARS_MAX:
        raise ValueError(f"url_chars_max: the URL has {len(url)} characters, more than {URL_CHARS_MAX}")
    if not url.isprintable() or " " in url:
        raise ValueError("the URL has a space, a line break or a control character; give one URL, with %20 for a space")


def service_of(url: str) -> Service:
    """The service of a URL, without a name if it has no row.  A ``ValueError`` has no part of the URL."""
    check_characters(url)
    found = _SCHEME.match(url)
    scheme, rest = (found[1].lower(), url[found.end() :]) if found else ("", "")
    for service in _ALL:
        if scheme in service.schemes.split() or (
            scheme == "https" and service.native and re.match(service.native, rest)
        ):
            return service
    if not scheme:
        raise ValueError("the URL does not begin with a scheme, such as mailtos://, slack:// or jsons://")
    return Service("")


def stored_service(name: str, chars_max: int) -> Service:
    """The service of a target."""
    return SERVICES.get(name) or Service(name, chars_max=chars_max)
