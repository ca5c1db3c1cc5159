"""The keys of [Container]: those of Quadlet, podman-systemd.unit(5).

Each is in ``KEYS`` (and has an effect, or is refused with the reason) or in ``IGNORED``
(harmless here, with the reason).
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from ..unitfile import secrets, syntax
from . import values
from .section import ContainerSpec
from .values import absolute, finite, matching

#: Labels with this prefix are reserved for Argosy.
LABEL_PREFIX = "argosy."
Parser = Callable[[ContainerSpec, str], None]

#: Keys that have no effect here, each with the reason why that is harmless.
IGNORED = {
    "AutoUpdate": "images are not updated by themselves; submit the unit with the new image",
    "CgroupsMode": "the engine chooses the control groups of its containers",
    "HealthLogDestination": "the engine keeps the results of the health checks",
    "HealthMaxLogCount": "the engine keeps the results of the last health checks",
    "HealthMaxLogSize": "the engine limits what it keeps of a health check",
    "HttpProxy": "the engine passes on the proxies of its own configuration",
    "StartWithPod": "there are no pods",
}
_MAPS = "the Docker Engine maps user ids for all containers or for none"
_STARTUP = "the Docker Engine has no check of its own for the start; HealthStartPeriod= gives it time"
_MASKED = "the Docker Engine masks a fixed set of paths"
_REMAP = "it is deprecated by Quadlet itself, and the Docker Engine has no user id maps per container"
#: Keys of Quadlet that the Docker Engine cannot support, each with the reason.
REFUSED = {
    "Annotation": "the Docker Engine keeps labels: Label= is accepted",
    "ContainersConfModule": "it configures Podman, and containers run in the Docker Engine",
    "EnvironmentHost": "a unit does not see the environment of its machine; Environment= is accepted",
    "GIDMap": _MAPS,
    "GlobalArgs": "it is for Podman's command line, and containers run in the Docker Engine",
    "HealthStartupCmd": _STARTUP,
    "HealthStartupInterval": _STARTUP,
    "HealthStartupRetries": _STARTUP,
    "HealthStartupSuccess": _STARTUP,
    "HealthStartupTimeout": _STARTUP,
    "IP": "a unit moves between machines and cannot own an address; PublishPort= is accepted",
    "IP6": "a unit moves between machines and cannot own an address; PublishPort= is accepted",
    "Mask": _MASKED,
    "NetworkAlias": "names in the networks of one engine end at its machine; Announce= is accepted",
    "Pod": "pods are not supported; MachineOf= places units together",
    "PodmanArgs": "it is for Podman's command line, and containers run in the Docker Engine",
    "RemapGid": _REMAP,
    "RemapUid": _REMAP,
    "RemapUidSize": _REMAP,
    "RemapUsers": _REMAP,
    "Rootfs": "only images are supported: Image= is accepted",
    "SecurityLabelNested": "the Docker Engine does not nest security labels",
    "ServiceName": "a unit is named after its file",
    "SubGIDMap": _MAPS,
    "SubUIDMap": _MAPS,
    "Timezone": "the Docker Engine has no time zones; Environment=TZ=... is accepted where the image has them",
    "UIDMap": _MAPS,
    "Unmask": _MASKED,
    "UserNS": _MAPS,
    "VolatileTmp": "it is deprecated by Quadlet itself; Tmpfs=/tmp is accepted",
}


def _refused(reason: str) -> Parser:
    def take(_: ContainerSpec, __: str) -> None:
        raise ValueError(f"is not supported: {reason}")

    return take


def _parsed(attribute: str, parse: Callable[[str], Any]) -> Parser:
    return lambda spec, value: setattr(spec, attribute, parse(value))


def _choice(attribute: str, accepted: tuple[str, ...]) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        if value not in accepted:
            hint = syntax.nearest(value, accepted)
            raise ValueError(f"{value!r} is not one of {', '.join(accepted)}{hint}")
        setattr(spec, attribute, value)

    return take


def _listed(attribute: str, parse: Callable[[str], list[Any]]) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        found: list[Any] = getattr(spec, attribute)
        if value:
            found += parse(value)
        else:
            found.clear()

    return take


def _words(check: Callable[[str], str]) -> Callable[[str], list[str]]:
    return lambda value: [check(word) for word in syntax.split_words(value)]


def _pairs(attribute: str, check: Callable[[str, str], None]) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        found: dict[str, str] = getattr(spec, attribute)
        if not value:
            found.clear()
        for word in syntax.split_words(value):
            key, equals, text = word.partition("=")
            if not equals or not key:
                raise ValueError(f"{word!r} is not NAME=VALUE")
            check(key, text)
            found[key] = text

    return take


def _image(spec: ContainerSpec, value: str) -> None:
    if value.endswith((".image", ".build")):
        raise ValueError(f"{value!r}: units of that kind are not supported; use the name of an image")
    # the reference grammar of distribution, without its length rules
    part = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
    domain = r"(?:[A-Za-z0-9.-]+(?::\d+)?|\[[0-9a-fA-F:]+\](?::\d+)?)"
    form = rf"(?:{domain}/)?{part}(?:/{part})*(?::[\w][\w.-]{{0,127}})?(?:@[a-z0-9]+:[0-9a-fA-F]{{32,}})?"
    if not re.fullmatch(form, value, re.ASCII):
        raise ValueError(f"{value!r} is not an image like docker.io/library/nginx:1.27")
    spec.image = value


def _variable(key: str, _: str) -> None:
    if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_.]*", key):
        raise ValueError(f"{key!r} is not the name of a variable")


def _label(key: str, _: str) -> None:
    if key.startswith(LABEL_PREFIX):
        raise ValueError(f"{key!r}: labels that start with {LABEL_PREFIX} are Argosy's own")


def _sysctl(key: str, _: str) -> None:
    if not re.fullmatch(r"[a-z0-9_]+(\.[A-Za-z0-9_/-]+)+", key):
        raise ValueError(f"{key!r} is not a kernel parameter like net.core.somaxconn")


def _volume(spec: ContainerSpec, value: str) -> None:
    if not value:
        spec.binds.clear()
        spec.anonymous_volumes.clear()
        spec.volumes.clear()
        return
    source, colon, rest = value.partition(":")
    if not colon:
        spec.anonymous_volumes.append(absolute(source))
        return
    target, _, written = rest.partition(":")
    absolute(target)
    options = [o for o in written.split(",") if o]
    accepted = ("ro", "rw", "z", "Z", "nocopy", *values.PROPAGATION)
    for option in options:
        if option not in accepted:
            raise ValueError(f"option {option!r} is not one of {', '.join(accepted)}")
    if source.startswith("/"):
        if "z" in options or "Z" in options:  # only this form relabels; it also creates a missing source
            spec.binds.append(f"{source}:{target}:{','.join(options)}")
        else:
            spec.volumes.append(values.bind(source, target, options))
    elif source.endswith(".volume"):
        raise ValueError(f"{source!r}: units of that kind are not supported; use the name of a volume")
    elif values.VOLUME_NAME.fullmatch(source):
        spec.binds.append(f"{source}:{target}" + (f":{','.join(options)}" if options else ""))
    else:
        raise ValueError(f"{source!r} is neither an absolute path nor the name of a volume")


def _tmpfs(spec: ContainerSpec, value: str) -> None:
    if not value:
        spec.tmpfs.clear()
        return
    target, _, options = value.partition(":")
    spec.tmpfs[absolute(target)] = options


def _ulimit(spec: ContainerSpec, value: str) -> None:
    if value:
        name, limits = values.ulimit(value)
        spec.ulimits[name] = limits
    else:
        spec.ulimits.clear()


def _seccomp(value: str) -> str:
    return value if value == "unconfined" else absolute(value)


def _security_label(key: str) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        spec.security_labels[key] = value

    return take


def _security_label_disable(spec: ContainerSpec, value: str) -> None:
    if syntax.boolean(value):
        spec.security_labels["disable"] = ""
    else:
        spec.security_labels.pop("disable", None)


def _health_cmd(spec: ContainerSpec, value: str) -> None:
    if value.lower() == "none":
        spec.health_cmd = ["NONE"]
    elif value.startswith("["):
        words = values.words(value)
        spec.health_cmd = words if words[:1] in (["CMD"], ["CMD-SHELL"]) else ["CMD", *words]
    else:
        spec.health_cmd = ["CMD-SHELL", value] if value else []
    spec.health_given = True


def _health(attribute: str, parse: Callable[[str], Any], zero: bool = False) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        if value == "disable":
            raise ValueError("'disable' is Podman's; a time like 30s is accepted, or HealthCmd=none")
        found = parse(value)
        if found < 0 or (found == 0 and not zero):
            raise ValueError(f"{value!r}: must be greater than zero")
        setattr(spec, attribute, found)
        spec.health_given = True

    return take


def _notify(spec: ContainerSpec, value: str) -> None:
    if value != "healthy" and syntax.boolean(value):
        raise ValueError("a container is not handed a notification socket; Notify=healthy waits for its HealthCmd=")
    spec.notify_healthy = value == "healthy"


def _log_option(key: str, _: str) -> None:
    if not re.fullmatch(r"[a-z][a-z0-9-]*", key):
        raise ValueError(f"{key!r} is not the name of an option of a log driver")


KEYS: dict[str, Parser] = {
    "Image": _image,
    "Exec": _parsed("exec", syntax.split_words),
    "Entrypoint": _parsed("entrypoint", values.words),
    "ContainerName": _parsed("name", matching(r"[A-Za-z0-9][A-Za-z0-9_.-]+", "a name: letters, digits and _ . -")),
    "Environment": _pairs("environment", _variable),
    "EnvironmentFile": _listed("environment_files", values.environment_file),
    "WorkingDir": _parsed("working_dir", absolute),
    "HostName": _parsed("hostname", matching(r"[A-Za-z0-9]([A-Za-z0-9.-]{0,62})", "a host name")),
    "User": _parsed("user", matching(r"[A-Za-z0-9_.-]+(:[A-Za-z0-9_.-]+)?", "a user or USER:GROUP")),
    "Group": _parsed("group", matching(r"[A-Za-z0-9_.-]+", "a group")),
    "GroupAdd": _listed("group_add", _words(matching(r"[A-Za-z0-9_.][A-Za-z0-9_.-]*", "a group"))),
    "Label": _pairs("labels", _label),
    "RunInit": _parsed("run_init", syntax.boolean),
    "Volume": _volume,
    "Secret": _listed("secrets", lambda value: [secrets.parse(value)]),
    "Mount": _listed("mounts", values.mount),
    "Tmpfs": _tmpfs,
    "ReadOnly": _parsed("read_only", syntax.boolean),
    "ReadOnlyTmpfs": _parsed("read_only_tmpfs", syntax.boolean),
    "ShmSize": _parsed("shm_size", syntax.size),
    "Network": _listed("networks", values.network),
    "PublishPort": _listed("publish", values.publish),
    "ExposeHostPort": _listed("expose", values.expose),
    "AddHost": _listed("hosts", values.add_host),
    "DNS": _listed("dns", _words(values.address)),
    "DNSOption": _listed("dns_options", syntax.split_words),
    "DNSSearch": _listed("dns_search", _words(matching(r"[A-Za-z0-9_.-]+", "a domain"))),
    "Memory": _parsed("memory", values.memory),
    "PidsLimit": _parsed("pids_limit", values.pids),
    "Ulimit": _ulimit,
    "AddCapability": _listed("add_capabilities", _words(values.capability)),
    "DropCapability": _listed("drop_capabilities", _words(values.capability)),
    "AddDevice": _listed("devices", values.device),
    "Sysctl": _pairs("sysctls", _sysctl),
    "NoNewPrivileges": _parsed("no_new_privileges", syntax.boolean),
    "SeccompProfile": _parsed("seccomp_profile", _seccomp),
    "AppArmor": _parsed("apparmor", matching(r"\S+", "the name of a profile")),
    "SecurityLabelDisable": _security_label_disable,
    "SecurityLabelFileType": _security_label("filetype"),
    "SecurityLabelLevel": _security_label("level"),
    "SecurityLabelType": _security_label("type"),
    "HealthCmd": _health_cmd,
    "HealthInterval": _health("health_interval", finite),
    "HealthTimeout": _health("health_timeout", finite),
    "HealthRetries": _health("health_retries", values.between(1, 1000)),
    "HealthStartPeriod": _health("health_start_period", finite, zero=True),
    "HealthOnFailure": _choice("health_on_failure", ("none", "kill", "restart", "stop")),
    "Notify": _notify,
    "Pull": _choice("pull", ("missing", "always", "never", "newer")),
    "Retry": _parsed("retry", values.between(0, 100)),
    "RetryDelay": _parsed("retry_delay", finite),
    "StopSignal": _parsed("stop_signal", lambda value: values.parse_signal(value).name if value else ""),
    "StopTimeout": _parsed("stop_timeout", values.between(0, 86_400)),
    "ReloadCmd": _parsed("reload_cmd", syntax.split_words),
    "ReloadSignal": _parsed("reload_signal", lambda value: int(values.parse_signal(value)) if value else 0),
    "LogDriver": _choice("log_driver", ("json-file", "local", "journald", "none")),
    "LogOpt": _pairs("log_options", _log_option),
    **{key: _refused(reason) for key, reason in REFUSED.items()},
}
