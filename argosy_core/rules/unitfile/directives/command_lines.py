"""The commands of Exec keys and of health checks (systemd.service(5), "Command lines")."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
lazy import shlex

from .. import legacy, quoting, variables
from ..draft import Draft
from ..spec import ExecCommand, UnitSpec
from . import limits

_PREFIXES = "-@:+!"
_NOT_A_PROGRAM = re.compile(r'["\\\x00-\x1f\x7f]|/$')


def parse(draft: Draft[UnitSpec], value: str) -> list[ExecCommand]:
    """The commands in the value of an Exec key; raises ``ValueError``."""
    if draft.is_legacy:
        return commands(value, draft.expand)
    found = [_command(line, draft.expand) for line in _lines(draft, value)]
    if not found:
        raise ValueError("a command is missing")
    for command in found:
        if _NOT_A_PROGRAM.search(command.words[0]):
            raise ValueError(
                f"{command.words[0]!r}: a program name cannot contain double quotes, backslashes "
                "or control characters, or end in /"
            )
        if "'" in command.words[0]:
            draft.warnings.append(
                f"{command.words[0]}: only the built-in supervisor starts a program with an apostrophe"
            )
        if command.no_expansion:
            continue
        if "$" in command.argv0:
            raise ValueError("argv[0] may not be a variable; the prefix : makes $ an ordinary character")
        draft.warnings += variables.warnings(command.words[1:])
    return found


def health_command(draft: Draft[UnitSpec], value: str) -> ExecCommand | None:
    """The command of ``HealthCheck=exec:``, from what follows the colon; raises ``ValueError``.

    None: the legacy dialect accepts the value but cannot split it, so every check fails.
    """
    if draft.is_legacy:
        text = draft.expand(value).strip()
        commands(text)
        try:
            return ExecCommand(tuple(shlex.split(text)), no_expansion="$" in text)
        except ValueError:
            return None
    command, *others = parse(draft, value)
    if others:
        raise ValueError("a health check is one command; write \\; for a semicolon, or use sh -c")
    if command.ignore_failure or command.argv0 or command.prefix:
        raise ValueError("a health check supports only the command prefix ':'")
    return command


def commands(value: str, expand: Callable[[str], str] = str) -> list[ExecCommand]:
    """The commands in an Exec value of the legacy dialect, in which a specifier may supply a prefix."""
    found = [_command([expand(word) for word in line], str) for line in legacy.command_lines(value)]
    if not found:
        raise ValueError("a command is missing")
    return [replace(command, privileged=bool(command.prefix), prefix="") for command in found]


def _lines(draft: Draft[UnitSpec], value: str) -> list[list[str]]:
    """The words of each command; only a semicolon that stands alone, without quotes, separates two."""
    lines: list[list[str]] = [[]]
    for word in quoting.scan(value):
        if word.source == ";":
            lines.append([])
        elif word.source == "\\;":
            lines[-1].append(";")
        else:
            lines[-1].append(word.text)
            if word.unknown_escape not in ("", "\\"):  # a backslash at the end has its own warning
                draft.notes.append(
                    f"{draft.file}: {word.unknown_escape} in {word.source} is not an escape sequence, and is kept"
                )
    return [line for line in lines if line]


def _command(words: list[str], expand: Callable[[str], str]) -> ExecCommand:
    bare = words[0].lstrip(_PREFIXES)
    flags = words[0].removesuffix(bare)
    program, *rest = map(expand, [bare, *words[1:]])
    if not program:
        raise ValueError("a command is missing after its prefix")
    if ("+" in flags and "!" in flags) or flags.count("!") > 2:
        raise ValueError(f"{words[0]!r}: only one of the prefixes +, ! and !! is accepted")
    if "$" in program:
        raise ValueError("the program itself may not be a variable")
    if not program.startswith("/") and "/" in program:
        raise ValueError(f"{program!r}: expected an absolute path or a bare name")
    argv0 = ""
    if "@" in flags:
        if not rest:
            raise ValueError("the prefix @ needs a value for argv[0] after the program")
        argv0, *rest = rest
    prefix = "+" if "+" in flags else "!" * flags.count("!")
    return ExecCommand((program, *rest), "-" in flags, argv0, ":" in flags, prefix in ("+", "!"), prefix=prefix)


def keep_legacy_variables(spec: UnitSpec) -> None:
    """Mark the commands of a legacy unit whose arguments the current rules for variables could change."""
    has_unknown_values = bool(spec.environment_files or spec.secrets or spec.pass_environment)

    inserted = 0

    def differs(arguments: tuple[str, ...]) -> bool:
        nonlocal inserted
        inserted += variables.inserted_size(arguments, spec.environment)
        if inserted > limits.COMPARED_CHARS_MAX or (has_unknown_values and any(map(variables.is_split, arguments))):
            return True
        try:
            return legacy.expand(arguments, spec.environment) != variables.expand(arguments, spec.environment)
        except ValueError:
            return True

    for listed in (
        spec.exec_condition,
        spec.exec_start_pre,
        spec.exec_start,
        spec.exec_start_post,
        spec.exec_reload,
        spec.exec_stop,
        spec.exec_stop_post,
    ):
        listed[:] = [
            replace(command, legacy_variables=not command.no_expansion and differs(command.words[1:]))
            for command in listed
        ]
