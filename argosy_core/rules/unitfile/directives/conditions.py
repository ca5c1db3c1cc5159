"""The Conditions and Asserts of unit files: their kinds, and the arguments that they accept (systemd.unit(5))."""

from __future__ import annotations

import re
from dataclasses import replace

from .. import syntax
from ..draft import Draft
from ..spec import Condition, UnitSpec

#: Kinds that the host evaluates itself.
OWN = (
    "PathExists PathExistsGlob PathIsDirectory PathIsSymbolicLink PathIsMountPoint PathIsReadWrite DirectoryNotEmpty "
    "FileNotEmpty FileIsExecutable Host Architecture KernelVersion Memory CPUs Environment User Group Capability "
    "ACPower FirstBoot"
).split()
#: Kinds that the host leaves to ``systemd-analyze condition``.
DELEGATED = (
    "Virtualization Security Firmware KernelCommandLine OSRelease CPUFeature ControlGroupController Credential "
    "NeedsUpdate PathIsEncrypted MemoryPressure CPUPressure IOPressure"
).split()
KINDS = OWN + DELEGATED
#: Every key of a Condition or an Assert.  systemd has no AssertFirmware=.
KEYS = {
    f"{prefix}{kind}": (kind, prefix == "Assert")
    for prefix in ("Condition", "Assert")
    for kind in KINDS
    if (prefix, kind) != ("Assert", "Firmware")
}
#: The names of capabilities, in the order of their numbers (capabilities(7)).
CAPABILITIES = [
    f"CAP_{name}"
    for name in (
        "CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE "
        "NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT "
        "SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL "
        "SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE"
    ).split()
]
#: The short spellings of systemd's operators for numbers.
_OPERATORS = {"==": "=", "<>": "!="}


def parse(draft: Draft[UnitSpec], kind: str, is_assert: bool, value: str) -> Condition:
    """The condition of one assignment; raises ``ValueError``."""
    text = value if kind.endswith("Pressure") else draft.expand(value)  # a pressure is a percentage
    triggering = text.startswith("|")
    text = text.removeprefix("|").strip()
    negated = text.startswith("!")
    text = text.removeprefix("!").strip()
    if not text:
        raise ValueError("its argument is missing")
    if kind.startswith(("Path", "File", "Directory", "NeedsUpdate")) and not text.startswith("/"):
        raise ValueError(f"{text!r}: expected an absolute path")
    condition = Condition(kind, _argument(kind, text), negated, triggering, is_assert)
    if kind in DELEGATED:
        draft.notes.append(f"{draft.file}: {condition} holds only on machines that have systemd-analyze")
    if draft.is_legacy:
        return replace(condition, is_legacy=kind == "KernelVersion")
    return replace(condition, argument=_comparison(kind, text)) if kind in ("Memory", "CPUs") else condition


def _argument(kind: str, text: str) -> str:
    if kind in ("ACPower", "FirstBoot"):
        syntax.boolean(text)
    if kind == "Capability" and text.upper() not in CAPABILITIES:
        raise ValueError(f"unknown capability {text!r}{syntax.nearest(text, CAPABILITIES)}")
    return text


def _comparison(kind: str, text: str) -> str:
    """Check an amount with an optional operator; returns it with the operator's short spelling."""
    amount = text.lstrip("<>=!")
    operator = text.removesuffix(amount)
    if operator not in ("", "<", "<=", "=", "!=", ">=", ">", *_OPERATORS):
        raise ValueError(f"{operator!r} is not one of <, <=, =, ==, !=, <>, >=, >")
    if kind == "Memory":
        syntax.size(amount)
    elif not re.fullmatch(r"\s*[0-9]+", amount):
        raise ValueError(f"{amount!r} is not a number")
    return _OPERATORS.get(operator, operator) + amount
