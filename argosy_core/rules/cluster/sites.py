"""Sites: groups of machines that can be lost together, such as a data centre or a cloud's zone.

Machines without a site count as one site, so the advice to label them comes before any advice to add servers.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

SITE_LABEL = "site"
PROVIDER_LABEL = "provider"
#: Cloud machines get these labels by themselves.  Together they name the site of a machine without the label ``site``.
CLOUD_LABELS = (PROVIDER_LABEL, "region", "zone")
#: What cloud-init calls the clouds of many providers, so these names say nothing about the provider.
_DATA_SOURCES = ("configdrive", "openstack")
#: Providers whose region, according to cloud-init, is a whole country.
_WITHOUT_LOCATIONS = ("vultr",)
#: Machines without any of the labels form one site.
UNLABELLED = ""
#: Two sites are near each other if a round trip between them takes no longer.
NEAR_S = 0.002


def site_of(labels: Mapping[str, str]) -> str:
    """Return the name of a machine's site, such as ``home`` or ``aws/eu-central-1/eu-central-1a``."""
    return labels.get(SITE_LABEL) or "/".join(labels[name] for name in CLOUD_LABELS if labels.get(name))


def provider_of(labels: Mapping[str, str]) -> str:
    """Return the name of a machine's provider, or an empty string if it is unknown."""
    provider = labels.get(PROVIDER_LABEL, "")
    return "" if provider in _DATA_SOURCES else provider


def is_vague(labels: Mapping[str, str]) -> bool:
    """Return whether a cloud machine would get the same labels in another data centre."""
    provider = labels.get(PROVIDER_LABEL, "")
    if labels.get(SITE_LABEL) or not provider:
        return False
    return provider in (*_DATA_SOURCES, *_WITHOUT_LOCATIONS) or site_of(labels) == provider


def describe_site(site: str) -> str:
    """Return the words for a site in a message."""
    return "the unlabelled site" if site == UNLABELLED else f"site {site}"


def label_advice(names: Iterable[str]) -> tuple[str, str]:
    """Return the remedy and the command for these machines, which have no site."""
    commands = (f"argosy machine metadata {name} {SITE_LABEL}=SITE" for name in sorted(names))
    return "Machines without a site count as one site. First label each with the site that it is in", " && ".join(
        commands
    )
