"""The settings of ``ingress enable`` for an external account binding and for DNS-01."""

from __future__ import annotations

import re

from msgspec.structs import replace

from actors.operator.verbs.traffic.ingress import EnableArguments
from argosy_core.rules.ingress.records import IngressConfig
from argosy_core.rules.records import SECRETS, key_of
from kernel.errors import BadRequest, Missing

from ...call import Call

#: The operators of an application set the secrets ``APP.NAME``, and lego's variables can name a program to run.
_SECRET = r"[A-Za-z0-9][\w-]{0,199}", "the name of a secret, without a dot"
#: For each setting: the one that it depends on, its pattern, and what that means.
_SETTINGS = {
    "acme_eab_id": ("acme", r"[!-~]{1,500}", "a key id"),
    "acme_eab_secret": ("acme_eab_id", *_SECRET),
    "acme_dns": ("acme", r"[a-z0-9-]{1,64}", "one of the codes of 'lego dnshelp'"),
    "acme_dns_secret": ("acme_dns", *_SECRET),
    "acme_dns_resolver": ("acme_dns", r"[\w.:\[\]-]{1,253}:\d{1,5}", "HOST:PORT"),
}


def _option(setting: str) -> str:
    return f"--{setting.replace('_', '-')}"


async def with_credentials(
    call: Call, config: IngressConfig, stored: IngressConfig, args: EnableArguments
) -> IngressConfig:
    """Add those that are given or stored.  A binding ends with a change of the ACME server."""
    kept = stored if stored.acme == config.acme else replace(stored, acme_eab_id="")
    for setting, (needed, pattern, meaning) in _SETTINGS.items():
        if given := getattr(args, setting):
            if not re.fullmatch(pattern, given, re.ASCII):
                raise BadRequest(f"{_option(setting)}: expected {meaning}")
            if not getattr(config, needed):
                raise BadRequest(f"{_option(setting)} needs {_option(needed)}")
        if getattr(config, needed):
            config = replace(config, **{setting: getattr(kept, setting) if given is None else given})
    if config.acme_dns:
        config = replace(config, acme_dns_cluster=stored.acme_dns_cluster or call.host.cluster)
    if config.acme_eab_id and not config.acme_eab_secret:
        raise BadRequest("--acme-eab-id needs --acme-eab-secret, the name of the secret with its HMAC key")
    names = [name for name in (args.acme_eab_secret, args.acme_dns_secret) if name]
    if missing := await call.read(lambda store: [name for name in names if key_of(SECRETS, name) not in store.live]):
        raise Missing(f"unknown secret; store it first with 'argosy secret set {missing[0]}'")
    return config
