"""What a container's process is given: its command, variables and labels, with what is private as secrets."""

from __future__ import annotations

from ..unitfile.variables import NAME
from ..wording import first_of
from .context import Context, Unit
from .passwords import Passwords, Span, is_password
from .private_variables import PrivateSecret, PrivateVariables
lazy from ..unitfile.container.inline_secrets import placeholder

_LOG_DRIVERS = ("", "json-file", "local", "journald", "none")
#: The most private variables that a note names.
_NAMED_MAX = 20


class Hider:
    """Moves the passwords and the private values of one service into secrets."""

    def __init__(self, context: Context, unit: Unit, passwords: Passwords, private: PrivateVariables) -> None:
        self._context = context
        self._unit = unit
        self._passwords = passwords
        self._targets: dict[str, str] = {}  # by password
        self._variables: list[str] = []
        self._private = private
        self._private_secret = PrivateSecret(context, unit)
        self._private_variables: list[str] = []

    def command(self, origin: str, words: list[str]) -> list[str]:
        """The words of a command, with placeholders for passwords."""
        found = self._passwords.spans_of_words(words)
        return [self._hidden(origin, word, spans) for word, spans in zip(words, found, strict=True)]

    def add_label(self, name: str, value: str) -> None:
        """Add a label to the unit."""
        self._unit.text.add_words("labels", "Label", [f"{name}={self.value('labels', name, value)}"])

    def value(self, origin: str, name: str, value: str) -> str:
        """A named value, with placeholders for passwords."""
        spans = [(0, len(value))] if is_password(name, value) else self._passwords.spans(value)
        return self._hidden(origin, value, spans)

    def hook_variable(self, origin: str, name: str, value: str) -> str:
        """The value of a variable of a hook, or a placeholder if it is private."""
        is_recognized = is_password(name, value) or self._passwords.spans(value)
        if value and not is_recognized and self._private.is_from_outside(self._unit.name, value):
            return self._private_secret.placeholder_of(name, value)
        return self.value(origin, name, value)

    def add_variable(self, name: str, value: str) -> None:
        """Add a variable to the unit; one with a password anywhere in it becomes a secret as a whole."""
        text = self._unit.text
        if not is_password(name, value) and not self._passwords.spans(value):
            if self._private.has(self._unit.name, name):
                self._private_variables.append(name)
                value = self._private_secret.hidden(name, value)
            text.add_words("environment", "Environment", [f"{name}={value}"])
            return
        self._variables.append(name)
        if NAME.fullmatch(name) and not value.endswith("\n"):  # type=env strips line breaks
            text.add_words("environment", "Secret", [f"{self._store(name, value)},type=env,target={name}"])
        else:
            text.add_words("environment", "Environment", [f"{name}={self._inline('environment', name, value)}"])

    def finish(self) -> None:
        """Store the private values, and say which variables became secrets."""
        self._private_secret.write()
        if self._private_variables:
            names = first_of(self._private_variables, _NAMED_MAX)
            self._unit.text.note("environment", f"hidden from readers, because the file does not state them: {names}")
        if self._variables:
            self._unit.text.note("environment", f"stored as secrets: {', '.join(self._variables)}")

    def _hidden(self, origin: str, text: str, spans: list[Span]) -> str:
        pieces = []
        at = 0
        for start, end in spans:
            password = self._inline(origin, origin.partition(".")[0], text[start:end])
            pieces += [self._without_private_values(text[at:start]), password]
            at = end
            self._unit.text.note(origin, "a value that looks like a password is stored as a secret")
        return "".join([*pieces, self._without_private_values(text[at:])])

    def _without_private_values(self, text: str) -> str:
        copies = self._private.copies_in(self._unit.name, text)
        pieces = []
        at = 0
        for (start, end), name in sorted(copies, key=lambda copy: (copy[0][0], -copy[0][1])):
            if start >= at:
                pieces += [text[at:start], self._private_secret.placeholder_of(name, text[start:end])]
                at = end
        return "".join([*pieces, text[at:]])

    def _inline(self, origin: str, name: str, value: str) -> str:
        if value not in self._targets:
            target = self._targets[value] = f"ARGOSY_SECRET_{len(self._targets) + 1}"
            self._unit.text.add_words(origin, "Secret", [f"{self._store(name, value)},type=inline,target={target}"])
        return placeholder(self._targets[value])

    def _store(self, name: str, value: str) -> str:
        return self._context.add_secret(self._unit, name, value)


def translate(context: Context, unit: Unit, hider: Hider) -> None:
    """Add the keys about the process."""
    service = unit.service
    text = unit.text
    entrypoint = service.entrypoint or []
    words = hider.command("command" if service.command else "entrypoint", entrypoint + (service.command or []))
    if service.entrypoint == [] and not service.command:
        text.refuse("entrypoint", "in Argosy, an empty entrypoint also clears the image's command; add command")
    elif service.entrypoint is not None:
        text.add_list("entrypoint", "Entrypoint", words[: len(entrypoint)])
    text.add_words("command", "Exec", words[len(entrypoint) :])
    for name, value in service.environment.items():
        if value is not None:
            hider.add_variable(name, value)
    for name, value in service.labels.items():
        hider.add_label(name, value)
    for name, value in service.annotations.items():
        text.add_words("annotations", "Annotation", [f"{name}={value}"])
    text.add("working_dir", "WorkingDir", service.working_dir)
    _user(context, unit)
    text.add("group_add", "GroupAdd", *service.group_add)
    text.add_switch("init", "RunInit", service.init)
    text.add_switch("tty", "Tty", service.tty)
    text.add_switch("stdin_open", "OpenStdin", service.stdin_open)
    if service.runtime:
        text.add("runtime", "Runtime", service.runtime)
        text.warn("runtime", f"the engine of the machine that runs the service must have {service.runtime}")
    _logging(unit)


def _user(context: Context, unit: Unit) -> None:
    """Unset variables leave parts of ``${UID}:${GID}`` empty.  Docker reads an empty user before a colon as root."""
    user, colon, group = unit.service.user.partition(":")
    if colon and not user and (group or context.source.is_since("0.12.0")):
        user = "0"
        why = f"'{unit.service.user}' names no user, so the service runs as root, as under Compose"
        unit.text.warn("user", f"{why}; set its variables, or remove 'user' to use that of the image")
    unit.text.add("user", "User", f"{user}:{group}" if group else user)


def _logging(unit: Unit) -> None:
    logging = unit.service.logging
    text = unit.text
    if logging.driver not in _LOG_DRIVERS:
        text.warn("logging", f"the driver {logging.driver} is not used: the output goes to the unit's log")
        return
    text.add("logging", "LogDriver", logging.driver)
    for name, value in logging.options.items() if logging.driver != "none" else ():
        quote = "'" if '"' in (value or "") else '"' if {" ", "'"} & {*(value or "")} else ""
        text.add("logging", "LogOpt", f"{name}={quote}{value}{quote}" if value else "")
