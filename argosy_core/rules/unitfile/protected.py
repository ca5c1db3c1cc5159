"""The parts of a spec that only administrators can change (docs/concepts/security.md).

A field is protected unless it is listed here, so a new one is protected from the start.
"""

from __future__ import annotations

import re
from dataclasses import fields, replace

import msgspec

from .container import private_values
from .container.section import ContainerSpec
from .directives.files import SYNCED
from .spec import UnitSpec

#: What an operator chooses, and what follows from it.
_COMMANDS = "exec_condition exec_start_pre exec_start exec_start_post exec_reload exec_stop exec_stop_post"
_OPEN_OF_PROCESS = frozenset(f"description environment file_versions secret_versions {_COMMANDS}".split())
_OPEN_OF_CONTAINER = frozenset(
    f"container.{name}"
    for name in "image platform pull retry retry_delay exec environment passed_variables value_secrets".split()
) | {"description", "file_versions", "secret_versions"}
#: What may differ between the dialects for the same lines, and gives a unit no access to anything.
_HARMLESS = frozenset(
    "legacy_architecture legacy_environment_files timeout_stop_sec health is_compose_service".split()
) | {
    f"container.{name}"
    for name in (
        "has_own_environment has_full_scratch late_keys options stop_timeout memory memory_and_swap cpu_shares ulimits "
        "health_cmd entrypoint labels log_options passes_proxies"
    ).split()
}


def differences(old: UnitSpec, new: UnitSpec) -> list[str]:
    """The names of the protected fields in which two specs differ."""
    before = _fields(old)
    after = _fields(new)
    exempt = _HARMLESS | (_OPEN_OF_PROCESS if old.container is None else _OPEN_OF_CONTAINER)
    return [name for name in before | after if name not in exempt and before.get(name) != after.get(name)]


def _fields(spec: UnitSpec) -> dict[str, object]:
    """The fields of a spec and of its container, without what only tells the dialect."""
    found: dict[str, object] = msgspec.structs.asdict(spec)
    found["native"] = [(key, re.sub("[ \t]+", " ", value)) for key, value in spec.native]
    found["conditions"] = [replace(condition, is_legacy=False) for condition in spec.conditions]
    if spec.container is not None:
        found["container"] = True
        found["synced files of a read-only volume"] = _read_only_versions(spec, spec.container)
        found |= {f"container.{field.name}": getattr(spec.container, field.name) for field in fields(spec.container)}
        # The private values are a part of the environment.  The comparison of the texts checks whose they are.
        found["container.secrets"] = [one for one in spec.container.secrets if one.target != private_values.TARGET]
    return found


def _read_only_versions(spec: UnitSpec, container: ContainerSpec) -> list[str | None]:
    """With these, an operator could change a volume that the container cannot."""
    binds = ([*bind.split(":"), ""] for bind in container.binds)
    written = {target for _, target, options, *_ in binds if "ro" not in options.split(",")}
    written |= {mount["Target"] for mount in container.mounts if not mount["ReadOnly"]}
    synced = (file for file in spec.files if file.mount == SYNCED and file.mount_point not in written)
    return [spec.file_versions.get(file.source) for file in synced]
