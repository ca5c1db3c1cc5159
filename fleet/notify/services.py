"""The services that notifications may go to, and the options that their URLs may have.

Apprise knows many more.  Some act on the machine (``dbus://``, ``syslog://``), some options read its files
(``template=``, ``attach=``), and each release adds others, so only what is listed here is accepted.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

#: The longest URL, in characters.
URL_CHARS_MAX = 4096
#: Options of every service: certificate checks, redirects, the two timeouts, and parts of the authority.
_COMMON = "verify redirect cto rto user pass password port"
#: Options that begin with one of these set a header, a query parameter, or a field of the payload.
_PREFIXES = ("+", "-", ":")
_SCHEME = re.compile(r"([a-z][a-z0-9]{0,19})://", re.IGNORECASE)
_WEBHOOK = "for a webhook, write jsons://HOST/PATH (json:// without TLS)"


@dataclass(frozen=True, slots=True)
class Service:
    """A plugin of apprise, and how text must be written for it."""

    name: str
    plugin: str  # MODULE.CLASS below apprise.plugins
    schemes: str
    options: str
    chars_max: int = 30_000  # of a message
    #: The service reads Markdown, and apprise does not escape it.
    needs_fence: bool = False
    has_mentions: bool = True
    #: A pattern of the https:// URLs that the service hands out, where apprise reads those.
    native: str = ""

    def check_options(self, keys: Iterable[str]) -> None:
        """Raise ``ValueError`` for an option that is not listed; it is not named, as it may be part of a password."""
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
    Service("discord", "discord.NotifyDiscord", "discord", "botname thread", 1700, True, native=r"discord(app)?\.com/"),
    Service("telegram", "telegram.NotifyTelegram", "tgram telegram", "to topic thread silent", 3700),
    Service("ntfy", "ntfy.NotifyNtfy", "ntfy ntfys", "to mode auth token priority tags", 3700),
    Service("gotify", "gotify.NotifyGotify", "gotify gotifys", "priority"),
    Service("pushover", "pushover.NotifyPushover", "pover", "to priority sound", 1000),
)
SERVICES = {service.name: service for service in _ALL}


def service_of(url: str) -> Service:
    """The service of a URL; raises ``ValueError``, whose text has no part of the URL."""
    if len(url) > URL_CHARS_MAX:
        raise ValueError(f"url_chars_max: the URL has {len(url)} characters, more than {URL_CHARS_MAX}")
    if not url.isprintable() or " " in url:
        raise ValueError("the URL has a space, a line break or a control character; give one URL, with %20 for a space")
    found = _SCHEME.match(url)
    scheme, rest = (found[1].lower(), url[found.end() :]) if found else ("", "")
    for service in _ALL:
        if scheme in service.schemes.split() or (
            scheme == "https" and service.native and re.match(service.native, rest)
        ):
            return service
    if scheme in ("http", "https"):
        raise ValueError(f"a URL with {scheme}:// does not say in which format to send; {_WEBHOOK}")
    schemes = ", ".join(f"{scheme}://" for service in _ALL for scheme in service.schemes.split())
    raise ValueError(f"the URL does not begin with a scheme that Argosy allows: {schemes}")
