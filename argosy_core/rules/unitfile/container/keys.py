"""The keys of [Container]: those of Quadlet, podman-systemd.unit(5), and those of ``engine_keys.py``.

Each is in ``KEYS`` (and has an effect, or is refused with the reason) or in ``IGNORED`` (harmless here, with the
reason).  A handler takes one word of its key, as Podman's command line would: ``words.py`` has split the value, and
its specifiers and variables are replaced.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from .. import secrets, syntax
from ..since import since
from . import devices, engine_keys, mounts, networks, values
from .section import ContainerSpec, DeviceRequest
from .values import absolute, boolean, finite, matching

#: Labels with this prefix are reserved for Argosy.
LABEL_PREFIX = "argosy."
#: Sets a value in the spec; returns a warning if its effect differs from that in Podman, and raises ``ValueError``.
Parser = Callable[[ContainerSpec, str], str | None]

#: Keys that have no effect here, each with the reason why that is harmless.
IGNORED = {
    "AutoUpdate": "images are not updated by themselves; submit the unit with the new image",
    "CgroupsMode": "the engine chooses the control groups of its containers",
    "HealthLogDestination": "the engine keeps the results of the health checks",
    "HealthMaxLogCount": "the engine keeps the results of the last health checks",
    "HealthMaxLogSize": "the engine limits what it keeps of a health check",
}
_MAPS = "the Docker Engine maps user ids for all containers or for none"
_STARTUP = "the Docker Engine has no check of its own for the start; HealthStartPeriod= gives it time"
_REMAP = "it is deprecated by Quadlet itself, and the Docker Engine has no user id maps per container"
#: Keys of Quadlet that the Docker Engine cannot support, each with the reason.
REFUSED = {
    "ContainersConfModule": "it configures Podman, and containers run in the Docker Engine",
    "GIDMap": _MAPS,
    "GlobalArgs": "it is for Podman's command line, and containers run in the Docker Engine",
    "HealthStartupCmd": _STARTUP,
    "HealthStartupInterval": _STARTUP,
    "HealthStartupRetries": _STARTUP,
    "HealthStartupSuccess": _STARTUP,
    "HealthStartupTimeout": _STARTUP,
    "IP": networks.NO_ADDRESS,
    "IP6": networks.NO_ADDRESS,
    "RemapGid": _REMAP,
    "RemapUid": _REMAP,
    "RemapUidSize": _REMAP,
    "RemapUsers": _REMAP,
    "Rootfs": "the Docker Engine runs only images: Image= is accepted",
    "SubGIDMap": _MAPS,
    "SubUIDMap": _MAPS,
    "UIDMap": _MAPS,
}
#: Podman's log drivers that the engine replaces with its own default.
_PODMANS_LOG_DRIVERS = ("k8s-file", "passthrough", "passthrough-tty")
_LOG_DRIVERS = ("json-file", "local", "journald", "none")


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
    return lambda spec, value: getattr(spec, attribute).extend(parse(value))


def _each(attribute: str, parse: Callable[[str], list[Any]]) -> Parser:
    """A list whose items are separated by commas or white space."""
    return _listed(attribute, lambda value: [item for word in _items(value) for item in parse(word)])


def _items(value: str) -> list[str]:
    return value.replace(",", " ").split()


def _word(attribute: str) -> Parser:
    return lambda spec, value: getattr(spec, attribute).append(value)


def _one(check: Callable[[str], str]) -> Callable[[str], list[str]]:
    return lambda value: [check(value)]


def _pair(attribute: str, check: Callable[[str], str], needs_value: bool = True) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        key, equals, text = value.partition("=")
        if not key or (needs_value and not equals):
            raise ValueError(f"{value!r} is not NAME=VALUE")
        getattr(spec, attribute)[check(key)] = text

    return take


def _ports(attribute: str, parse: Callable[[str], list[Any]]) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        found: list[Any] = getattr(spec, attribute)
        for word in _items(value):
            if len(found) <= values.PORT_RANGE_MAX:
                found += parse(word)
            if len(found) > values.PORT_RANGE_MAX:
                raise ValueError(f"ports_max: at most {values.PORT_RANGE_MAX} ports; use Network=host for more")

    return take


def _image(spec: ContainerSpec, value: str) -> None:
    spec.image = values.image(value)


def _entrypoint(spec: ContainerSpec, value: str) -> str | None:
    listed = values.words(value)
    spec.entrypoint = [value] if listed is None else listed or [""]  # the empty word removes the image's
    if not value:
        return "as in Podman, an empty value removes the entrypoint of the image"
    if listed is None and " " in value:
        return 'as in Podman, this is the name of one program; arguments need a list like ["/bin/sh", "-c"]'
    return None


def _environment(spec: ContainerSpec, value: str) -> None:
    name, equals, text = value.partition("=")
    if not name:
        raise ValueError(f"{value!r} is not NAME=VALUE")
    if equals:
        spec.environment[name] = text
    else:
        spec.environment.pop(name, None)
        spec.passed_variables.append(name)


def _environment_host(spec: ContainerSpec, value: str) -> None:
    if boolean(value):
        spec.passed_variables.append("*")


def _group_add(spec: ContainerSpec, value: str) -> str | None:
    groups = _items(value)
    check = matching(r"[A-Za-z0-9_.][A-Za-z0-9_.-]*", "a group")
    spec.group_add += [check(group) for group in groups if group != "keep-groups"]
    return "keep-groups has no effect: no user starts the container" if "keep-groups" in groups else None


def label_name(key: str) -> str:
    """The name of a label that a unit may set."""
    if key.startswith(LABEL_PREFIX):
        raise ValueError(f"{key!r}: labels that start with {LABEL_PREFIX} are Argosy's own")
    return key


def _annotation(spec: ContainerSpec, value: str) -> str:
    _pair("annotations", str)(spec, value)
    return "needs Docker Engine 24 or later; earlier ones ignore it"


def _secret(value: str) -> list[secrets.Secret]:
    options = sorted(value.split(","), key=lambda option: not option.startswith("source="))
    return [secrets.parse(re.sub(r",[UG]ID=", lambda name: name[0].lower(), ",".join(options).removeprefix("source=")))]


def _take_secret(spec: ContainerSpec, value: str) -> None:
    text, is_inline = re.subn(r",type=inline(?=,|$)", ",type=env", value)
    text, has_values = re.subn(r",type=values(?=,|$)", ",type=env", text)
    spec.secrets += _secret(text)
    if has_values:
        spec.value_secrets.add(spec.secrets[-1].target)
    if is_inline:
        spec.inline_secrets.add(spec.secrets[-1].target)


def _ulimit(spec: ContainerSpec, value: str) -> str | None:
    if value == "host":
        return "host has no effect: the container has the limits of the engine"
    spec.ulimits.update(map(values.ulimit, _items(value)))
    return None


def _device(spec: ContainerSpec, value: str) -> None:
    if devices.CDI_NAME.fullmatch(value):
        spec.device_requests.append(DeviceRequest(devices.CDI, device_ids=(value,)))
        return
    spec.devices += values.device(value.removeprefix("-"))
    if value.startswith("-"):
        spec.optional_devices.append(spec.devices[-1][0])


def _unmasked(value: str) -> list[str]:
    return ["*" if path.lower() == "all" else absolute(path) for path in value.split(":")]


def _user_namespace(spec: ContainerSpec, value: str) -> None:
    if value != "host":
        raise ValueError(f"{value} is not supported: {_MAPS}")
    spec.shares_users = True


def _seccomp(value: str) -> str:
    return value if value == "unconfined" else absolute(value)


def _security_label(key: str) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        spec.security_labels[key] = value

    return take


def _security_label_disable(spec: ContainerSpec, value: str) -> None:
    if boolean(value):
        spec.security_labels["disable"] = ""
    else:
        spec.security_labels.pop("disable", None)


def _security_label_nested(_: ContainerSpec, value: str) -> None:
    if boolean(value):
        raise ValueError("is not supported: the Docker Engine does not nest security labels")


def _health_cmd(spec: ContainerSpec, value: str) -> None:
    if spec.health_interval:
        spec.health_cmd = values.health_test(value)
    spec.health_given = True


def _health(attribute: str, parse: Callable[[str], Any], zero: bool = False) -> Parser:
    def take(spec: ContainerSpec, value: str) -> None:
        found = parse(value)
        if found == 0 and not zero:
            raise ValueError(f"{value!r}: must be greater than zero")
        setattr(spec, attribute, found)
        spec.health_settings |= {attribute}
        spec.health_given = True

    return take


def _health_interval(spec: ContainerSpec, value: str) -> None:
    spec.health_interval = 0.0 if value == "disable" else finite(value)
    spec.health_given = True
    if not spec.health_interval:  # Podman then runs the check only on demand
        spec.health_cmd = ["NONE"]


def _notify(spec: ContainerSpec, value: str) -> None:
    spec.notify_healthy = value.lower() == "healthy"
    if not spec.notify_healthy and boolean(value):
        raise ValueError("the Docker Engine passes no notification socket; Notify=healthy waits for HealthCmd=")


def _log_driver(spec: ContainerSpec, value: str) -> str | None:
    if value in _PODMANS_LOG_DRIVERS:
        return f"{value} is Podman's; the output goes to the unit's log"
    spec.names_log_driver = True
    return _choice("log_driver", _LOG_DRIVERS)(spec, value)


KEYS: dict[str, Parser] = {
    "Image": _image,
    "Exec": _word("exec"),
    "Entrypoint": _entrypoint,
    "ContainerName": _parsed("name", matching(r"[A-Za-z0-9][A-Za-z0-9_.-]+", "a name: letters, digits and _ . -")),
    "Environment": _environment,
    "EnvironmentFile": _listed("environment_files", values.environment_file),
    "EnvironmentHost": _environment_host,
    "HttpProxy": _parsed("passes_proxies", boolean),
    "Timezone": _parsed("timezone", matching(r"[\w+-]+(/[\w+-]+)*", "a time zone like Europe/Berlin, or local")),
    "WorkingDir": _parsed("working_dir", absolute),
    "HostName": _parsed("hostname", matching(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}", "a host name")),
    "User": _parsed("user", matching(r"[A-Za-z0-9_.-]+(:[A-Za-z0-9_.-]+)?", "a user or USER:GROUP")),
    "Group": _parsed("group", matching(r"[A-Za-z0-9_.-]+", "a group")),
    "GroupAdd": _group_add,
    "UserNS": _user_namespace,
    "Label": _pair("labels", label_name, needs_value=False),
    "Annotation": _annotation,
    "RunInit": _parsed("run_init", boolean),
    "Volume": mounts.take_volume,
    since("0.12.0", "Secret", lambda value: ",type=values" in value): _take_secret,
    "Mount": mounts.take_mount,
    "Tmpfs": mounts.take_tmpfs,
    "VolatileTmp": mounts.take_volatile_tmp,
    "ReadOnly": _parsed("read_only", boolean),
    "ReadOnlyTmpfs": _parsed("read_only_tmpfs", boolean),
    "ShmSize": _parsed("shm_size", values.size),
    "Network": networks.take_engine_network,
    "NetworkAlias": _listed("aliases", _one(networks.alias)),
    "StartWithPod": _parsed("starts_with_pod", boolean),
    "PublishPort": _ports("publish", values.publish),
    "ExposeHostPort": _ports("expose", values.expose),
    "AddHost": _each("hosts", values.add_host),
    "DNS": _each("dns", _one(values.address)),
    "DNSOption": _each("dns_options", _one(str)),
    "DNSSearch": _each("dns_search", _one(matching(r"[A-Za-z0-9_.-]+", "a domain"))),
    "Memory": _parsed("memory", values.memory),
    "PidsLimit": _parsed("pids_limit", values.pids),
    "Ulimit": _ulimit,
    "AddCapability": _each("add_capabilities", _one(values.capability)),
    "DropCapability": _each("drop_capabilities", _one(values.capability)),
    "AddDevice": _device,
    "Sysctl": _pair(
        "sysctls", matching(r"[a-z0-9_]+(\.[A-Za-z0-9_/-]+)+", "a kernel parameter like net.core.somaxconn")
    ),
    "Mask": _listed("masked", lambda value: [absolute(path) for path in value.split(":")]),
    "Unmask": _listed("unmasked", _unmasked),
    "NoNewPrivileges": _parsed("no_new_privileges", boolean),
    "SeccompProfile": _parsed("seccomp_profile", _seccomp),
    "AppArmor": _parsed("apparmor", matching(r"\S+", "the name of a profile")),
    "SecurityLabelDisable": _security_label_disable,
    "SecurityLabelFileType": _security_label("filetype"),
    "SecurityLabelLevel": _security_label("level"),
    "SecurityLabelNested": _security_label_nested,
    "SecurityLabelType": _security_label("type"),
    "HealthCmd": _health_cmd,
    "HealthInterval": _health_interval,
    "HealthTimeout": _health("health_timeout", finite),
    "HealthRetries": _health("health_retries", values.between(1, 1000)),
    "HealthStartPeriod": _health("health_start_period", finite, zero=True),
    "HealthOnFailure": _choice("health_on_failure", ("none", "kill", "restart", "stop", "heal")),
    "Notify": _notify,
    "Pull": _choice("pull", ("missing", "always", "never", "newer")),
    "Retry": _parsed("retry", values.between(0, 100)),
    "RetryDelay": _parsed("retry_delay", finite),
    "StopSignal": _parsed("stop_signal", values.stop_signal),
    "StopTimeout": _parsed("stop_timeout", values.between(-1, 86_400)),
    "ReloadCmd": _word("reload_cmd"),
    "ReloadSignal": _parsed("reload_signal", values.any_signal),
    "LogDriver": _log_driver,
    "LogOpt": _pair("log_options", matching(r"[a-z][a-z0-9-]*", "the name of an option of a log driver")),
    **engine_keys.KEYS,
    **{key: _refused(reason) for key, reason in REFUSED.items()},
}
#: Keys that have no handler, because ``reading.py`` turns them into other keys or into a name of the unit.
TRANSLATED = ("Pod", "PodmanArgs", "ServiceName")
