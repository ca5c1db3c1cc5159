"""PodmanArgs=: options of ``podman run`` that do what a key of [Container] does are taken as that key."""

from __future__ import annotations

from collections.abc import Iterator

from .words import Findings, Word

_WITH_VALUE = {
    flag: key
    for key, flags in {
        "AddCapability": "--cap-add",
        "AddDevice": "--device",
        "AddHost": "--add-host",
        "Annotation": "--annotation",
        "ContainerName": "--name",
        "CpuSet": "--cpuset-cpus",
        "DeviceRule": "--device-cgroup-rule",
        "DNS": "--dns",
        "DNSOption": "--dns-option --dns-opt",
        "DNSSearch": "--dns-search",
        "DropCapability": "--cap-drop",
        "Entrypoint": "--entrypoint",
        "Environment": "--env -e",
        "EnvironmentFile": "--env-file",
        "ExposeHostPort": "--expose",
        "GroupAdd": "--group-add",
        "HealthCmd": "--health-cmd",
        "HealthInterval": "--health-interval",
        "HealthOnFailure": "--health-on-failure",
        "HealthRetries": "--health-retries",
        "HealthStartPeriod": "--health-start-period",
        "HealthTimeout": "--health-timeout",
        "HostName": "--hostname -h",
        "Label": "--label -l",
        "LogDriver": "--log-driver",
        "LogOpt": "--log-opt",
        "Memory": "--memory -m",
        "Mount": "--mount",
        "Network": "--network --net",
        "NetworkAlias": "--network-alias",
        "PidsLimit": "--pids-limit",
        "PublishPort": "--publish -p",
        "Pull": "--pull",
        "Runtime": "--runtime",
        "Secret": "--secret",
        "ShmSize": "--shm-size",
        "StopSignal": "--stop-signal",
        "StopTimeout": "--stop-timeout",
        "Sysctl": "--sysctl",
        "Timezone": "--tz",
        "Tmpfs": "--tmpfs",
        "Ulimit": "--ulimit",
        "User": "--user -u",
        "UserNS": "--userns",
        "Volume": "--volume -v",
        "WorkingDir": "--workdir -w",
    }.items()
    for flag in flags.split()
}
_SWITCHES = {"--init": "RunInit", "--read-only": "ReadOnly", "--read-only-tmpfs": "ReadOnlyTmpfs"}
_SWITCHES |= {
    "--privileged": "Privileged",
    "--tty": "Tty",
    "-t": "Tty",
    "--interactive": "OpenStdin",
    "-i": "OpenStdin",
}
#: All accepted options.
FLAGS = (*_WITH_VALUE, *_SWITCHES)
_HINTS = {"--cpus": "CPUQuota= in [Service]", "--cpu-shares": "CPUWeight= in [Service]"}
_HINTS |= dict.fromkeys(("--pid", "--ipc", "--uts", "--cgroupns"), "HostNamespace=")


def translated(words: list[Word], findings: Findings) -> Iterator[Word]:
    """The words of a section; those of PodmanArgs= come last, as words of the keys that they stand for."""
    yield from (word for word in words if word.key != "PodmanArgs")
    rest = (word for word in words if word.key == "PodmanArgs")
    for word in rest:
        flag, equals, value = word.text.partition("=")
        if flag in _SWITCHES:
            yield Word(_SWITCHES[flag], value if equals else "yes", word.setting)
        elif flag not in _WITH_VALUE:
            hint = f"; use {_HINTS[flag]}" if flag in _HINTS else ", and no key of [Container] stands for this option"
            findings.refuse(word.setting, f"{flag} is not supported: containers run in the Docker Engine{hint}")
            return
        elif value := value if equals else next((following.text for following in rest), ""):
            yield Word(_WITH_VALUE[flag], value, word.setting)
        else:
            findings.refuse(word.setting, f"{flag} needs a value")
