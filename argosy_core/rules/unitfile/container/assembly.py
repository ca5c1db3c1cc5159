"""Builds a container from the words of its keys: when its file is read, and again when all variables are known."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from ..spec import UnitSpec
from . import default_names, keys, networks, pods, seal, section, service
from .section import ContainerSpec
from .variables import Replacer

#: Keys whose variables are replaced when their command runs.
COMMANDS = ("Exec", "ReloadCmd")
#: What the cluster must know of a container before it starts, by the key that sets it.
KNOWN_EARLY: dict[str, Callable[[ContainerSpec], object]] = {
    "Network": lambda spec: spec.networks,
    "NetworkAlias": lambda spec: spec.aliases,
    "Sealed": lambda spec: spec.is_sealed,
    "Secret": lambda spec: spec.secrets,
    "HealthOnFailure": lambda spec: spec.health_on_failure,
    "ReloadSignal": lambda spec: spec.reload_signal,
    "PostStart": lambda spec: spec.post_start,
    "PreStop": lambda spec: spec.pre_stop,
    "DeviceRequest": lambda spec: None,  # AddDevice= adds requests too, and may have variables
    "StopTimeout": lambda spec: None,  # see :func:`at_start`
}
NEEDED_EARLY = "is needed before the start, so its variables must be set by Environment= in [Service] alone"
#: The options of the engine's log drivers; it refuses others, which Podman ignores.
_LABELS = ("tag", "labels", "labels-regex", "env", "env-regex", "mode", "max-buffer-size")
_FILES = ("max-size", "max-file", "compress")
_LOG_OPTIONS = {"json-file": (*_LABELS, *_FILES), "local": (*_LABELS, *_FILES), "journald": _LABELS, "none": ()}


def default_name(spec: UnitSpec, is_pod: bool) -> str:
    """What Quadlet calls a container or a pod whose file gives it no name."""
    return default_names.default_name(spec.name, is_pod)


def problems(inner: ContainerSpec) -> list[tuple[str, str]]:
    """Check the rules between keys; returns pairs of a key and its error message."""
    return section.finish(inner) + networks.problems(inner)


def complete(inner: ContainerSpec, spec: UnitSpec) -> list[tuple[str, str]]:
    """Apply the rules between keys that Podman has; returns pairs of a key and a warning."""
    warnings = []
    if inner.publish and inner.networks in (["host"], ["none"]):
        warnings.append(("PublishPort", f"has no effect with Network={inner.networks[0]}"))
        inner.publish = []
    for option in sorted(inner.log_options.keys() - {*_LOG_OPTIONS[inner.log_driver]}):
        warnings.append(("LogOpt", f"{option} has no effect: the engine's {inner.log_driver} has no such option"))
        del inner.log_options[option]
    inner.has_full_scratch = inner.read_only and inner.read_only_tmpfs
    service.apply(inner, spec)
    return warnings


def at_start(known: ContainerSpec, spec: UnitSpec, environment: Mapping[str, str]) -> ContainerSpec:
    """The container with the variables of its service on this machine; raises ``ValueError``."""
    if not known.late_keys:
        return known
    inner = ContainerSpec(platform=known.platform, volume_files=known.volume_files, has_own_environment=True)
    inner.private_networks = known.private_networks
    inner.pod = known.pod
    replacer = Replacer(environment)
    for key, word in known.options:
        try:
            keys.KEYS[key](inner, word if key in COMMANDS else replacer.replace(word))
        except ValueError as error:
            raise ValueError(f"{key}={word}: {error}") from None
    if known.is_pod:
        pods.hold(inner, default_name(spec, is_pod=True))
    inner.dns = inner.dns or known.dns  # of its networks
    complete(inner, spec)
    inner.stop_timeout = known.stop_timeout
    found = problems(inner) + seal.problems(inner, spec)
    found += [(key, NEEDED_EARLY) for key, setting in KNOWN_EARLY.items() if setting(inner) != setting(known)]
    if section.named_volumes(inner) != section.named_volumes(known):
        found.append(("Volume", f"the name of a volume {NEEDED_EARLY}"))
    if found:
        raise ValueError("; ".join(f"{key}: {text}" for key, text in found))
    return inner
