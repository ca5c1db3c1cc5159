"""The keys of the Compose specification that are not translated, and the check of all keys of a project.

A key is a field in ``model.py``, or it is listed here by the class in which it stands.  Any other is refused.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache

from msgspec import inspect

from ..unitfile import syntax
from . import model
from .report import Report

_Table = dict[type, dict[str, str]]


def _all(keys: str, reason: str) -> dict[str, str]:
    return dict.fromkeys(keys.split(), reason)


_WINDOWS = "it is for Windows containers"
_NO_SETTING = "units have no such setting"
_NO_ADDRESS = (
    "a container moves between machines and cannot have a static address; remove it, and use the service's name"
)
_NO_MODELS = "Docker Model Runner is not a part of the cluster; run the model's server as a service"
_UNRESOLVED = "this version of Compose has not resolved it; install a later one"
_ONE_INTERFACE = "a container has one interface for all its networks"

#: Keys that Compose has applied already, or that describe something and change nothing.
SILENT: dict[type, tuple[str, ...]] = {
    model.Model: ("version", "include"),
    model.Service: ("profiles", "extends", "attach", "label_file"),
    model.Port: ("name", "mode", "app_protocol"),
    model.Mount: ("consistency",),
    model.Network: ("attachable",),
}
#: Keys that have no effect, each with the reason.  They get a note, unless ``WARNINGS`` has them.
IGNORED: _Table = {
    model.Service: {
        "develop": "it is for 'docker compose watch'",
        "pull_refresh_after": "a release pins its images",
        **_all("cpu_count cpu_percent credential_spec isolation", _WINDOWS),
        **_all("blkio_config cgroup_parent mem_swappiness oom_kill_disable storage_opt", _NO_SETTING),
    },
    model.Build: {
        **_all("tags provenance sbom", "the image is pushed only to the cluster"),
        **_all("no_cache_filter ulimits", "builds have no such setting"),
        "isolation": _WINDOWS,
    },
    model.Deploy: {
        "endpoint_mode": "a service's name always resolves to its virtual IP",
        "rollback_config": "a rollback follows update_config",
    },
    model.UpdateConfig: {
        "delay": "the next instance is updated once the previous one has been healthy for the 'monitor' period",
        "max_failure_ratio": "one failed instance fails the update",
    },
    model.Attachment: _all("interface_name driver_opts priority", _ONE_INTERFACE),
    model.VolumeOptions: {"labels": "set labels in the top-level 'volumes' section"},
    model.Network: {
        "ipam": "containers get their addresses from the cluster's private network",
        "enable_ipv6": "the private network has only IPv4",
        "labels": "Argosy does not create a Docker network for it",
    },
    model.Content: {"labels": "secrets and files have no labels"},
}
#: The ignored keys that may restrict a service, or that it may need, each with the consequence and the remedy.
WARNINGS: _Table = {
    model.Service: {
        "blkio_config": "the service can use all of a disk's bandwidth, so choose its machine with deploy.placement",
        "cgroup_parent": "the limits of that group do not apply, so set mem_limit, cpus and pids_limit",
        "storage_opt": "the container can fill the engine's disk, unless you set read_only",
    },
    model.Attachment: {"driver_opts": "if they restrict the interface, set them under 'sysctls'"},
    model.Network: {
        "ipam": "firewall rules and access lists for that subnet do not match them, so adapt those",
        "enable_ipv6": "a service reaches IPv6-only servers only through a proxy, or with 'network_mode: host'",
    },
}
#: Keys that cannot work, each with the reason and the remedy.
REFUSED: _Table = {
    model.Model: {"models": _NO_MODELS},
    model.Service: {
        "env_file": _UNRESOLVED,
        "external_links": "containers outside Argosy have no DNS names in the cluster; share an external network",
        "mac_address": _NO_ADDRESS,
        "models": _NO_MODELS,
        "provider": "it runs a Compose plugin on this computer; run what it provides as a service",
        "use_api_socket": "it would expose this computer's registry credentials; mount /var/run/docker.sock instead",
        "pre_start": "make it a service, and depend on that with service_completed_successfully",
        **_all("cpu_rt_period cpu_rt_runtime", "units have no real-time scheduling; remove it"),
    },
    model.Build: _all("privileged entitlements", "builds cannot be privileged; build the image yourself, and push it"),
    model.Resources: {
        "generic_resources": "only CPU and memory can be reserved; choose the machines with deploy.placement"
    },
    model.Attachment: _all("ipv4_address ipv6_address link_local_ips mac_address", _NO_ADDRESS),
    model.Mount: {"image": "images cannot be mounted; copy the files in a Dockerfile"},
    model.BindOptions: {"recursive": "bind mounts always use Docker's default; remove it"},
    model.Content: _all("driver driver_opts template_driver", "it is for Swarm; use file or environment"),
}


def check(document: object, report: Report) -> None:
    """Report each key of a project that is not translated."""
    for path, owner, key, value in _other_keys(document, _model_type(), ()):
        is_set = value not in (None, False, "", [], {})
        if key in REFUSED.get(owner, ()):
            if is_set:
                report.refuse((*path, key), f"is not supported: {REFUSED[owner][key]}")
        elif key in IGNORED.get(owner, ()):
            if is_set and key in WARNINGS.get(owner, ()):
                report.warn((*path, key), f"has no effect: {IGNORED[owner][key]}; {WARNINGS[owner][key]}")
            elif is_set:
                report.note((*path, key), f"has no effect: {IGNORED[owner][key]}")
        elif key not in SILENT.get(owner, ()) and (
            not key.startswith("x-") or owner in (model.Extension, model.VolumeExtension)
        ):
            report.refuse((*path, key), f"is unknown to this version of Argosy{syntax.nearest(key, known(owner))}")


def check_extensions(written: object, report: Report, path: tuple[str, ...] = ()) -> None:
    """Report each ``x-argosy`` that nothing reads, since Compose accepts any key with ``x-`` anywhere."""
    if isinstance(written, list):
        for item in written:
            check_extensions(item, report, path)
    for key, value in written.items() if isinstance(written, dict) else ():
        if key.lower() == model.EXTENSION and isinstance(value, dict):
            _check_extension((*path, key), value, report)
        elif not key.startswith("x-") or path in (("services",), ("volumes",)):  # others only hold YAML's anchors
            check_extensions(value, report, (*path, key))


def _check_extension(place: tuple[str, ...], value: dict[str, object], report: Report) -> None:
    is_read = len(place) == 1 or (len(place) == 3 and place[0] in ("services", "volumes"))
    is_read |= len(place) == 4 and place[::2] == ("services", "volumes")
    if not is_read or place[-1] != model.EXTENSION:
        text = f"is not read here; write {model.EXTENSION}, in lower case, directly in the service or volume"
        (report.refuse if "schedule" in value else report.warn)(place, text)  # the job would run in a loop


def known(owner: type) -> set[str]:
    """All keys that may stand in a part of the model."""
    info = inspect.type_info(owner)
    assert isinstance(info, inspect.StructType)
    listed = (*SILENT.get(owner, ()), *IGNORED.get(owner, ()), *REFUSED.get(owner, ()))
    return {*listed, *(one.encode_name for one in info.fields)}


@cache
def _model_type() -> inspect.Type:
    return inspect.type_info(model.Model)


def _other_keys(
    value: object, kind: inspect.Type, path: tuple[str, ...]
) -> Iterator[tuple[tuple[str, ...], type, str, object]]:
    """The keys that are no fields of the model: where each stands, in which class, and its value."""
    if isinstance(kind, inspect.UnionType):
        for one in kind.types:
            yield from _other_keys(value, one, path)
    elif isinstance(kind, inspect.ListType) and isinstance(value, list):
        for item in value:
            yield from _other_keys(item, kind.item_type, path)
    elif isinstance(kind, inspect.DictType) and isinstance(value, dict):
        for key, item in value.items():
            yield from _other_keys(item, kind.value_type, (*path, key))
    elif isinstance(kind, inspect.StructType) and isinstance(value, dict):
        fields = {one.encode_name: one.type for one in kind.fields}
        for key, item in value.items():
            if key in fields:
                yield from _other_keys(item, fields[key], (*path, key))
            else:
                yield path, kind.cls, key, item
