"""The keys of ``.volume``, ``.image``, ``.network`` and ``.build`` files (podman-systemd.unit(5))."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

from .. import syntax
from ..syntax import Setting
from . import companions, keys, networks, values, words
from .section import PrivateNetwork, VolumeSpec
from .words import Findings, Word

_NO_SERVICE = "the file becomes a part of its containers, not a service"
_FOR_PODMAN = "it is for Podman, and containers run in the Docker Engine"
_ADDRESSES = "each machine gives its containers addresses of the cluster's private network"
_COMMON = dict.fromkeys(("ContainersConfModule", "GlobalArgs", "PodmanArgs"), _FOR_PODMAN)
#: By section: the keys that have an effect, those that have none, and those that are refused, with the reasons.
KEYS = {
    "Volume": ("VolumeName", "Driver", "Device", "Type", "Options", "Copy", "Label", "User", "Group", "UID", "GID"),
    "Image": ("Image", "Policy", "Retry", "RetryDelay", "OS", "Arch", "Variant"),
    "Network": ("NetworkName", "Internal", "DisableDNS", "DNS", "Driver", "IPAMDriver", "IPv6", "Options"),
    "Build": tuple(
        "ImageTag File SetWorkingDirectory Target BuildArg Environment Label Network Pull Arch Variant Secret "
        "PodmanArgs Inline".split()
    ),
}
IGNORED = {
    "Volume": {"ServiceName": _NO_SERVICE},
    "Image": {
        "ServiceName": _NO_SERVICE,
        "AllTags": "only the tag that the container runs is pulled",
        "ImageTag": "the container runs the image that Image= names",
        "AuthFile": "logins are stored with 'argosy registry login'",
        "CertDir": "the engine reads certificates from /etc/docker/certs.d",
        "TLSVerify": "the engine verifies every registry that is not among its insecure-registries",
    },
    "Network": {
        "ServiceName": _NO_SERVICE,
        **dict.fromkeys(("Subnet", "Gateway", "IPRange"), _ADDRESSES),
        "InterfaceName": "all networks of a machine share the bridge argosy0",
        "Label": "the network is no object of the engine",
        "NetworkDeleteOnStop": "a network exists for as long as it has members",
    },
    "Build": {
        "ServiceName": _NO_SERVICE,
        "Annotation": "the manifest of a pushed image has no annotations; use Label=",
        "ForceRM": "intermediate containers are always removed",
        **dict.fromkeys(("AuthFile", "TLSVerify", "Retry", "RetryDelay"), "the client's engine pulls the base images"),
    },
}
REFUSED = {
    "Volume": {**_COMMON, "Image": "the Docker Engine makes no volumes of images"},
    "Image": {
        **_COMMON,
        "Creds": "every reader of the unit would see the password; use 'argosy registry login'",
        "DecryptionKey": "the Docker Engine does not decrypt images",
    },
    "Network": _COMMON,
    "Build": {
        **dict.fromkeys(("ContainersConfModule", "GlobalArgs"), _FOR_PODMAN),
        **dict.fromkeys(("DNS", "DNSOption", "DNSSearch", "GroupAdd", "Volume"), "docker build has no such option"),
        "IgnoreFile": "docker build reads .dockerignore in the context",
    },
}
#: Sections that describe the service which Quadlet would make of the file.
_OF_SERVICE = ("Unit", "Service", "Install", "Quadlet")
#: The container's keys that those of [Image] are defaults for.
_IMAGE_DEFAULTS = {"Policy": "Pull", "Retry": "Retry", "RetryDelay": "RetryDelay"}

#: Replaces the specifiers and variables of a word.
Expand = Callable[[str], str]


@dataclass(frozen=True, slots=True)
class ImageFile:
    """The settings of an ``.image`` file."""

    image: str
    platform: str
    defaults: list[Word]  # for the container's own keys


def own_words(name: str, settings: list[Setting], findings: Findings) -> list[Word]:
    """The words of a file's own section that have an effect."""
    kind = companions.KINDS[name[name.rindex(".") :]]
    known = {*KEYS[kind], *IGNORED[kind], *REFUSED[kind]}
    own = []
    for setting in settings:
        section = setting.section.partition(" ")[0]
        if (section, setting.key) == ("X-Argosy", "External") and kind in ("Volume", "Network"):
            continue  # ``app deploy`` reads it
        if section in _OF_SERVICE or section.startswith("X-"):
            say = findings.warn if section == "Service" else findings.note
            say(setting, f"accepted, and without effect: {_NO_SERVICE}")
        elif section != kind:
            findings.refuse(setting, f"unknown section [{section}]; this file has [{kind}]")
        elif setting.key in known:
            own.append(setting)
        elif len(findings.problems) < syntax.PROBLEMS_MAX:
            findings.refuse(setting, f"unknown key in [{kind}]{syntax.nearest(setting.key, known)}")
    found = words.of_section(own, findings)
    for word in found:
        if word.key in REFUSED[kind]:
            findings.refuse(word.setting, f"is not supported: {REFUSED[kind][word.key]}")
        elif word.key in IGNORED[kind]:
            findings.warn(word.setting, f"accepted, and without effect: {IGNORED[kind][word.key]}")
    return [word for word in found if word.key in KEYS[kind]]


def image_file(name: str, settings: list[Setting], user: Setting, findings: Findings) -> ImageFile:
    """Read an ``.image`` file; ``user``: the assignment that names it.  Raises ``ValueError``."""
    given = {word.key: word for word in own_words(name, settings, findings)}
    if "Image" not in given:
        raise ValueError(f"{name} needs an Image=")
    system, machine, variant = (given[key].text if key in given else "" for key in ("OS", "Arch", "Variant"))
    if "/" in variant and not machine:
        machine, _, variant = variant.partition("/")
    if variant and not machine:
        raise ValueError(f"{name}: Variant= needs an Arch=")
    platform = "/".join(filter(None, (system or "linux", machine, variant))) if system or machine else ""
    given.setdefault("Policy", Word("Policy", "newer", user))  # Quadlet's service pulls whatever the machine has
    defaults = [Word(own, given[key].text, given[key].setting) for key, own in _IMAGE_DEFAULTS.items() if key in given]
    return ImageFile(given["Image"].text, platform, defaults)


def network_file(
    name: str, settings: list[Setting], expand: Expand, findings: Findings
) -> tuple[PrivateNetwork, list[str]]:
    """Read a ``.network`` file; returns the network and its name servers.  Raises ``ValueError``."""
    network = PrivateNetwork(expand(_default_name(name)))
    servers: list[str] = []
    for word in own_words(name, settings, findings):
        try:
            if word.key == "DNS":
                servers += map(values.address, expand(word.text).replace(",", " ").split())
            elif warning := _take_network(network, word.key, expand(word.text)):
                findings.warn(word.setting, warning)
        except ValueError as error:
            findings.refuse(word.setting, str(error))
    if not networks.NAME.fullmatch(network.name) or network.name == networks.DEFAULT:
        raise ValueError(f"{name}: {network.name[:80]!r} cannot be the name of a network; set another NetworkName=")
    return network, servers


def _take_network(network: PrivateNetwork, key: str, value: str) -> str | None:
    if key == "NetworkName":
        network.name = value
    elif key == "Internal":
        network.is_internal = values.boolean(value)
    elif key == "DisableDNS":
        network.has_names = not values.boolean(value)
    elif key == "IPv6" and values.boolean(value):
        return "accepted, and without effect: the private network has only IPv4"
    elif key == "Options" and value.partition("=")[0] != "isolate":
        return "accepted, and without effect: the cluster's private network has the same options for all networks"
    elif key == "Options" and value.partition("=")[2] in ("false", "0"):
        return "accepted, and without effect: networks are always isolated from each other"
    elif (key == "Driver" and value != "bridge") or (key == "IPAMDriver" and value != "host-local"):
        remedy = "create such a network in the engine of each machine, and name it in Network="
        raise ValueError(f"{value} is not supported: {_ADDRESSES}; {remedy}")
    return None


def _default_name(file: str) -> str:
    """What Quadlet calls the volume or the network of a file, with specifiers."""
    stem = file.rpartition(".")[0]
    return f"systemd-{stem[:-1]}-%i" if stem.endswith("@") else f"systemd-{stem}"


def volume_file(name: str, settings: list[Setting], expand: Expand, findings: Findings) -> VolumeSpec:
    """Read a ``.volume`` file; raises ``ValueError``."""
    volume = VolumeSpec(expand(_default_name(name)))
    given: dict[str, Word] = {}
    for word in own_words(name, settings, findings):
        try:
            given[word.key] = Word(word.key, expand(word.text), word.setting)
            _take(volume, word.key, given[word.key].text)
        except ValueError as error:
            findings.refuse(word.setting, str(error))
    if not values.VOLUME_NAME.fullmatch(volume.name):
        raise ValueError(f"{name}: {volume.name!r} is not the name of a volume; set VolumeName=")
    if volume.driver:
        volume.options = {k.lower(): given[k].text for k in ("Device", "Type") if k in given}
        volume.options |= {"o": given["Options"].text} if "Options" in given else {}
    elif ("Device" in given) != ("Type" in given):
        raise ValueError(f"{name}: the Docker Engine needs both Device= and Type=, or neither")
    elif "Device" in given:
        options = given["Options"].text.split(",") if "Options" in given else []
        volume.options = _device_options(volume, given["Device"].text, given["Type"].text, options)
    elif "Options" in given and not re.fullmatch(r"([ug]id=\d+,?)+", given["Options"].text):
        findings.warn(given["Options"].setting, "without Device=, only uid= and gid= have an effect")
    return volume


def _take(volume: VolumeSpec, key: str, value: str) -> None:
    if key == "VolumeName":
        volume.name = value
    elif key == "Driver":
        if value == "image":
            raise ValueError(f"image is not supported: {REFUSED['Volume']['Image']}")
        volume.driver = "" if value == "local" else value
    elif key == "Copy":
        volume.copies = values.boolean(value)
    elif key == "Label":
        name, _, text = value.partition("=")
        volume.labels[keys.label_name(name)] = text
    elif key in ("User", "UID"):
        volume.uid = _id(value)
    elif key in ("Group", "GID"):
        volume.gid = _id(value)
    elif key == "Options":
        for name, number in re.findall(r"(?:^|,)([ug]id)=(\d+)", value):
            setattr(volume, name, _id(number))


def _id(value: str) -> int:
    if value != "root" and not value.isdigit():
        raise ValueError(f"{value!r}: use a numeric id; Quadlet would take any name for root")
    return 0 if value == "root" else values.number(value, 0, 2**31 - 1)


def _device_options(volume: VolumeSpec, device: str, kind: str, options: list[str]) -> dict[str, str]:
    """The options of the engine's own driver, which calls mount(2) where Podman runs mount(8)."""
    named = {option.partition("=")[0] for option in options}
    owner = [f"{key}={id_}" for key, id_ in (("uid", volume.uid), ("gid", volume.gid)) if id_ >= 0 and key not in named]
    server = re.match(r"//([^/]+)/" if kind == "cifs" else r"\[?([^/\]]+)\]?:/", device)
    if kind in ("nfs", "nfs4", "cifs") and server and "addr" not in named:
        options = [*options, f"addr={server[1]}"]
    if kind == "bind" and not {"bind", "rbind"} & named:
        options = [*options, "bind"]
    found = {"device": device, "type": "none" if kind == "bind" else kind, "o": ",".join(owner + options)}
    return {key: value for key, value in found.items() if value}
