"""The parts of the interface that the code has as tables: keys, metrics, error codes and entry points."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from pkgutil import resolve_name

from argosy.host import config
from argosy_core.rules.unitfile.container import companion_keys, podman_args, pods
from argosy_core.rules.unitfile.container import keys as container_keys
from argosy_core.rules.unitfile.directives import keys, native
from argosy_core.rules.unitfile.ingress import route_options, routes
from argosy_core.rules.unitfile.timers import timer
from kernel.errors import OUTCOMES, Exit
from metrics.catalogue import CATALOGUE
from transport import context

from ..test_tidy import PACKAGES, ROOT

#: Files that are started by their path, or with ``python -m``.
PROGRAMS = (
    "argosy/cli/etcd.py",
    "argosy/cli/main.py",
    "argosy/drivers/boot.py",
    "argosy/drivers/container_guard.py",
    "argosy/drivers/shim/__main__.py",
    "argosy/drivers/systemd/__main__.py",
)


def sources(*packages: str) -> Iterator[str]:
    """The text of each module in these packages."""
    return (path.read_text() for package in packages for path in (ROOT / package).rglob("*.py"))


def configuration() -> Iterator[str]:
    defaults = config.HostConfig()
    for key, kind in config.KEYS.items():
        yield f"config {key} {kind.__name__} = {getattr(defaults, key.replace('-', '_'))!r}"
    yield from (f"context {key}" for key in ("endpoints", *context.IDENTITY_KEYS))
    for source in sources(*PACKAGES):
        yield from (f"variable {name}" for name in re.findall(r'"(ARGOSY_[A-Z_]*[A-Z])["=]', source))


def unit_keys() -> Iterator[str]:
    """Keys that a file may have: an ignored one counts, because refusing it would break the file."""
    tables = {
        "service": (keys.KEYS, keys.IGNORED, {"Service": native.KEYS}),
        "timer": (timer.KEYS, timer.IGNORED),
        "container": ({"Container": [*container_keys.KEYS, *container_keys.TRANSLATED, *container_keys.IGNORED]},),
        "volume": ({"Volume": [*companion_keys.KEYS["Volume"], *companion_keys.IGNORED["Volume"]]},),
        "image": ({"Image": [*companion_keys.KEYS["Image"], *companion_keys.IGNORED["Image"]]},),
        "network": ({"Network": [*companion_keys.KEYS["Network"], *companion_keys.IGNORED["Network"]]},),
        "build": ({"Build": [*companion_keys.KEYS["Build"], *companion_keys.IGNORED["Build"]]},),
        "pod": ({"Pod": [*pods.KEYS, *pods.IGNORED]},),
    }
    for suffix, of_suffix in tables.items():
        for table in of_suffix:
            yield from (f"unit-key {suffix} [{section}] {key}" for section in table for key in table[section])


def unit_options() -> Iterator[str]:
    yield from (
        f"route-option {name}" for name in (*routes.NAMES, *route_options.KEYS, *route_options.TCP_KEYS) if name
    )
    yield from (f"podman-option {flag}" for flag in podman_args.FLAGS)


def metrics() -> Iterator[str]:
    for name, metric in CATALOGUE.items():
        yield f"metric {name} {metric.kind}"
        yield from (f"metric {name} label {label}" for label in metric.labels)


def errors() -> Iterator[str]:
    yield from (f"exit {status.value} {status.name.lower()}" for status in Exit)
    for code, outcome in OUTCOMES.items():
        yield f"error {code} http={outcome.http} grpc={outcome.grpc.name} exit={outcome.exit.value}"


def entry_points() -> Iterator[str]:
    for script, target in tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"].items():
        if callable(resolve_name(target)):
            yield f"script {script} {target}"
    yield from (f"program {path}" for path in PROGRAMS if (ROOT / path).is_file())
