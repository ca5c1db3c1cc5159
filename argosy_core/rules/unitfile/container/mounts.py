"""Volume=, Mount= and Tmpfs=, in the syntax of Podman's options of those names; all raise ``ValueError``."""

from __future__ import annotations

import csv
import re
from typing import Any

from .. import syntax
from . import values
from .section import ContainerSpec, VolumeSpec
from .values import absolute

#: What a name in WithVolumes= starts with if it stands for a path of the machine, and keeps units with that.
PATH_VOLUME = "path-"
PROPAGATION = ("shared", "slave", "private", "rshared", "rslave", "rprivate")
_OPTIONS = ("ro", "rw", "z", "Z", "U", "nocopy", "create", *PROPAGATION)
#: Options that say what the engine does anyway.
_DEFAULTS = ("copy", "dev", "exec", "suid", "rbind", "cached", "delegated", "consistent", "consistency")
#: Options of Podman that the Docker Engine lacks.
_LACKING = "O idmap nodev noexec nosuid bind unbindable runbindable no-dereference upperdir workdir".split()
_TMPFS_OPTIONS = """
    ro rw exec noexec suid nosuid dev nodev atime noatime diratime nodiratime relatime norelatime strictatime
    nostrictatime sync async dirsync mand nomand defaults size mode uid gid nr_inodes nr_blocks mpol
""".split()
_MOUNT_NAMES = {
    "src": "source",
    "dst": "target",
    "dest": "target",
    "destination": "target",
    "ro": "readonly",
    "chown": "U",
    "tmpfs-size": "size",
    "tmpfs-mode": "mode",
    "bind-propagation": "propagation",
    "volume-nocopy": "nocopy",
    "volume-subpath": "subpath",
}
_MOUNT_OPTIONS = {
    "bind": {"source", "target", "readonly", "rw", "propagation", "relabel", "U", "z", "Z", "bind-nonrecursive"},
    "volume": {"source", "target", "readonly", "rw", "U", "nocopy", "subpath"},
    "tmpfs": {"target", "readonly", "rw", "size", "mode", "U", "tmpcopyup", "notmpcopyup", "noatime", "noexec"},
}
_PODMANS_TYPES = ("artifact", "devpts", "glob", "image", "ramfs")


def has_subpath(value: str) -> bool:
    """Whether a Volume= or a Mount= mounts only a part of a volume."""
    return re.search(r"""(:.*:|[, "']|^)(volume-)?subpath=""", value) is not None


def _with_subpath(mount: dict[str, Any], subpath: str | None) -> dict[str, Any]:
    """The engine makes sure that no symbolic link leads out of the volume."""
    if subpath is None:
        return mount
    if "Source" not in mount or not subpath or subpath.startswith("/") or ".." in subpath.split("/"):
        raise ValueError(f"subpath={subpath[:200]}: expected a relative path inside a named volume")
    return mount | {"VolumeOptions": {**mount.get("VolumeOptions", {}), "Subpath": subpath}}


def _take_part(spec: ContainerSpec, source: str, target: str, options: list[str]) -> None:
    """A Volume= with the option ``subpath``."""
    subpaths = [option.removeprefix("subpath=") for option in options if option.startswith("subpath=")]
    others = {option for option in options if not option.startswith("subpath=")}
    if not values.VOLUME_NAME.fullmatch(source) or others - {"ro", "rw", "nocopy"}:
        raise ValueError("subpath is for named volumes, and can be combined only with ro, rw and nocopy")
    volume = spec.volume_files.get(source) or VolumeSpec(source)
    spec.mounts.append(_with_subpath(_volume(volume, target, "ro" in others, "nocopy" in others), subpaths[-1]))


def take_volume(spec: ContainerSpec, value: str) -> str | None:
    """``[SOURCE:]TARGET[:OPTIONS]``."""
    source, colon, rest = value.partition(":")
    if not colon:
        spec.anonymous_volumes.append(absolute(source))
        return None
    target, _, written = rest.partition(":")
    options = [option for option in written.split(",") if option and option not in _DEFAULTS]
    if any(option.startswith("subpath=") for option in options):
        _take_part(spec, source, absolute(target), options)
        return None
    for option in options:
        _refuse_lacking(option.partition("=")[0])
        if option not in _OPTIONS:
            raise ValueError(f"option {option!r} is not one of {', '.join(_OPTIONS)}")
    absolute(target)
    warning = _take_chown(spec, source, target) if "U" in options else None
    options = [option for option in options if option not in ("U", "create")]
    creates = not {"z", "Z", "create"}.isdisjoint(written.split(","))
    if source in spec.volume_files:
        spec.mounts.append(_volume(spec.volume_files[source], target, "ro" in options, "nocopy" in options))
    elif source.startswith("/") and not creates:
        spec.volumes.append(bind(source, target, options))
    elif source.startswith("/") or values.VOLUME_NAME.fullmatch(source):
        # only this form relabels; it also creates a missing source
        spec.binds.append(f"{source}:{target}" + (f":{','.join(options)}" if options else ""))
    else:
        raise ValueError(f"{source!r} is neither a path nor the name of a volume")
    return warning


def _take_chown(spec: ContainerSpec, source: str, target: str) -> str | None:
    volume = spec.volume_files.get(source)
    if volume is not None and (volume.driver or volume.options):
        return "U has no effect on a volume with Device= or Driver=: the engine mounts it only at the start"
    spec.chowned.append(target)
    return None


def _refuse_lacking(option: str) -> None:
    if option in _LACKING:
        raise ValueError(f"option {option} is not supported: the Docker Engine has no such option for this mount")


def bind(source: str, target: str, options: list[str]) -> dict[str, Any]:
    """A bind mount of a path of the machine."""
    out: dict[str, Any] = {"Type": "bind", "Source": source, "Target": target, "ReadOnly": "ro" in options}
    propagation = [o for o in options if o in PROPAGATION]
    if propagation:
        out["BindOptions"] = {"Propagation": propagation[-1]}
    return out


def _volume(volume: VolumeSpec, target: str, is_read_only: bool, skips_copy: bool) -> dict[str, Any]:
    """A mount with the settings that the engine creates a missing volume with."""
    has_driver = volume.driver or volume.options
    settings = {
        "NoCopy": skips_copy or not volume.copies,
        "Labels": volume.labels,
        "DriverConfig": {"Name": volume.driver or "local", "Options": volume.options} if has_driver else None,
    }
    options = {key: value for key, value in settings.items() if value}
    optional = {"Source": volume.name, "VolumeOptions": options}
    return {"Type": "volume", "Target": target, "ReadOnly": is_read_only} | {k: v for k, v in optional.items() if v}


def fields(value: str) -> list[str]:
    """The options of a Mount=, which are a line of CSV."""
    try:
        return next(csv.reader([value]), [])
    except csv.Error as error:
        raise ValueError(f"{value!r} is not a list of options: {error}") from None


def _mount_options(value: str) -> tuple[str, dict[str, str]]:
    """The type of a Mount=, and its other options by their canonical names."""
    options: dict[str, str] = {}
    for word in fields(value):
        key, equals, text = word.strip().partition("=")
        if key in PROPAGATION:
            options["propagation"] = key
        elif key not in _DEFAULTS:
            options[_MOUNT_NAMES.get(key, key)] = text if equals else "yes"
    kind = options.pop("type", "volume")
    if kind in _PODMANS_TYPES:
        raise ValueError(f"type={kind} is not supported: the Docker Engine mounts {', '.join(_MOUNT_OPTIONS)}")
    if kind not in _MOUNT_OPTIONS:
        raise ValueError(f"type {kind!r} is not one of {', '.join(_MOUNT_OPTIONS)}")
    for key in options:
        if key not in _MOUNT_OPTIONS[kind] and not (kind == "tmpfs" and key in ("nosuid", "nodev")):
            _refuse_lacking(key)
            accepted = ", ".join(sorted(_MOUNT_OPTIONS[kind]))
            raise ValueError(f"option {key!r} is not one of {accepted}, which type={kind} takes")
    if "subpath" in options and "U" in options:
        raise ValueError("subpath cannot be combined with U")
    if "target" not in options:
        raise ValueError("a target= is missing: type=bind,source=/on/machine,target=/in/container")
    return kind, options


def _is_set(options: dict[str, str], key: str) -> bool:
    return syntax.boolean(options.get(key, "no"))


def _is_read_only(options: dict[str, str]) -> bool:
    return _is_set(options, "readonly") or not syntax.boolean(options.get("rw", "yes"))


def mount(value: str) -> list[dict[str, Any]]:
    """The engine's form of a Mount=, without the options that its mounts cannot express."""
    kind, options = _mount_options(value)
    target = absolute(options["target"])
    is_read_only = _is_read_only(options)
    if kind == "volume":
        source = options.get("source", "")
        if source and not values.VOLUME_NAME.fullmatch(source):
            raise ValueError(f"{source!r} is not the name of a volume")
        whole = _volume(VolumeSpec(source), target, is_read_only, _is_set(options, "nocopy"))
        return [_with_subpath(whole, options.get("subpath"))]
    if kind == "tmpfs":
        return [{"Type": kind, "Target": target, "ReadOnly": is_read_only, "TmpfsOptions": _tmpfs_options(options)}]
    propagation = options.get("propagation", "")
    if propagation and propagation not in PROPAGATION:
        raise ValueError(f"propagation {propagation!r} is not one of {', '.join(PROPAGATION)}")
    out = bind(absolute(options.get("source", "")), target, ["ro" if is_read_only else "rw", propagation])
    if _is_set(options, "bind-nonrecursive"):
        out.setdefault("BindOptions", {})["NonRecursive"] = True
    return [out]


def _tmpfs_options(options: dict[str, str]) -> dict[str, int]:
    out = {}
    if "size" in options:
        out["SizeBytes"] = values.size(options["size"])
    if "mode" in options:
        if not re.fullmatch(r"0?[0-7]{3,4}", options["mode"]):
            raise ValueError(f"mode {options['mode']!r} is not octal like 1777")
        out["Mode"] = int(options["mode"], 8)
    return out


def take_mount(spec: ContainerSpec, value: str) -> str | None:
    """``type=TYPE,OPTION...``."""
    (found,), (kind, options) = mount(value), _mount_options(value)
    source = found.get("Source", "")
    target = found["Target"]
    access = ["ro"] if found["ReadOnly"] else []
    if kind == "tmpfs":  # the engine's mounts of this type never allow execution
        limits = [f"size={values.size(options['size'])}"] if "size" in options else []
        limits += [f"mode={options['mode']}"] if "mode" in options else []
        flags = [key for key in ("noatime", "noexec", "U") if _is_set(options, key)]
        return take_tmpfs(spec, f"{target}:{','.join(access + limits + flags)}")
    warning = _take_chown(spec, source, target) if _is_set(options, "U") else None
    if label := _label_option(options):
        if ":" in source + target or "bind-nonrecursive" in options:
            raise ValueError("the Docker Engine relabels only recursive mounts whose paths have no colon")
        take_volume(spec, f"{source}:{target}:{','.join([*access, label, options.get('propagation', '')])}")
    elif source in spec.volume_files:
        whole = _volume(spec.volume_files[source], target, bool(access), _is_set(options, "nocopy"))
        spec.mounts.append(_with_subpath(whole, options.get("subpath")))
    else:
        spec.mounts.append(found)
    return warning


def _label_option(options: dict[str, str]) -> str:
    """The option of Volume= that relabels as this mount asks; empty for none."""
    if "relabel" not in options:
        return next((key for key in "zZ" if key in options), "")
    if options["relabel"] not in ("shared", "private"):
        raise ValueError(f"relabel={options['relabel']} is not one of shared, private")
    return "z" if options["relabel"] == "shared" else "Z"


def take_tmpfs(spec: ContainerSpec, value: str) -> str | None:
    """``TARGET[:OPTIONS]``; unlike the engine, Podman allows execution by default."""
    target, _, written = value.partition(":")
    given = [option for option in written.split(",") if option]
    options = [option for option in given if option not in ("tmpcopyup", "notmpcopyup", "U")]
    for option in options:
        if option.partition("=")[0] not in (*_TMPFS_OPTIONS, *PROPAGATION):
            raise ValueError(f"the Docker Engine has no option {option!r} for a tmpfs")
    spec.tmpfs[absolute(target)] = ",".join(options if {"exec", "noexec"} & {*options} else [*options, "exec"])
    return "U has no effect on a tmpfs; set uid= and gid=, or mode=1777" if "U" in given else None


def take_volatile_tmp(spec: ContainerSpec, value: str) -> None:
    """Quadlet's deprecated way to get a tmpfs at /tmp."""
    if values.boolean(value):
        take_tmpfs(spec, "/tmp:rw,size=512M,mode=1777")  # noqa: S108 - in the container


def writable_paths(spec: ContainerSpec) -> list[str]:
    """The paths of the machine that the container can write to."""
    found = [m["Source"] for m in spec.volumes + spec.mounts if m["Type"] == "bind" and not m["ReadOnly"]]
    for written in spec.binds:
        source, _, options = f"{written}:".split(":")[:3] if written.startswith("/") else ("", "", "ro")
        if "ro" not in options.split(","):
            found.append(source)
    volumes = spec.volume_files.values()
    return found + [v.options["device"] for v in volumes if re.match("/[^/]", v.options.get("device", ""))]
