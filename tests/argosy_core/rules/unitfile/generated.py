"""Seeded unit files and environment files that are dense with quotes, escapes, white space and variables."""

from __future__ import annotations

import re
from random import Random

NAMES = ("A", "B", "C_1", "_d")
_TEXT = ("a", "b1", "x=y", "/p/q", "--flag", "é", "山", "\u00a0", "\u3000", "#", ";", ":", "*", "{", "}", "`", "~")
_ESCAPES = (
    *(rf"\{tail}" for tail in "n t s r a \\ \" ' ; x41 x20 101 u00e9 U0001F600".split()),
    r"\xc3\xa9",
    r"\303\251",
)
_ODD_ESCAPES = tuple(rf"\{tail}" for tail in (*"d . $ x4 x00 000 400 u12 u0000 U00110000 Uffffffff xff".split(), " "))
_VARIABLES = (*(f"${name}" for name in NAMES), *(f"${{{name}}}" for name in NAMES), "$$", "$NONE", "${NONE}")
_ODD_VARIABLES = ("$", "${", "${}", "${A:-x}", "${A.b}", "${A${B}}", "$(id)", "$1", "$$$")
_SPECIFIERS = ("%%", "%n", "%N", "%p", "%P", "%i", "%I", "%j", "%f", "%t", "%S", "%u", "%h")
_ODD_SPECIFIERS = ("%,", "%-", "%é")
_BLANKS = (" ", " ", " ", " ", "  ", "\t", " \\\n", "\\\n   ", " \\\n# comment\n\t", " \\\n  ; comment \\\n")


class Generator:
    """Makes files from a seed.  Half of the seeds also use forms that are probably mistakes."""

    def __init__(self, seed: int) -> None:
        self._random = Random(seed)
        self._pieces = _TEXT * 2 + _ESCAPES + _VARIABLES * 2 + _SPECIFIERS
        self._is_odd = seed % 2 == 1
        if self._is_odd:
            self._pieces += _ODD_ESCAPES + _ODD_VARIABLES + _ODD_SPECIFIERS

    def service(self, program: str, environment_file: str) -> str:
        """A [Service] section of a oneshot whose commands all run ``program``."""
        choice = self._random.choice
        lines = [self._setting(program, environment_file) for _ in range(self._random.randint(2, 7))]
        lines += [f"ExecStart={self._command(program)}"]
        ends = ("", "", "", " ", "\t", *((" \\ ", " \\\n") if self._is_odd else ()))
        body = [
            choice(("", "", " ", "\t")) + line.replace("=", choice(("=", "=", " = ")), 1) + choice(ends)
            for line in lines
        ]
        return "\n".join(["[Service]", "Type=oneshot", *body, ""]).replace("\n", choice(("\n", "\n", "\n", "\r\n")))

    def environment_file(self) -> str:
        """Assignments, comments and invalid lines."""
        choice = self._random.choice
        pieces = ("a", "b c", " ", "\t", "é", "\u00a0", "#", " # x", "$A", "=", "'", '"', "'s t'", '"u v"', "''")
        pieces += ("\\\\", '\\"', "\\'", "\\$", "\\n", "\\ ", "\\\n", "'x\ny'", '"x\\\ny"', '"\\a\\`"')
        starts = (
            *(f"{name}=" for name in NAMES),
            " A = ",
            "\tB=\t",
            "export A=",
            "1A=",
            "=",
            "==",
            "\u00a0A=",
            "",
            "A",
        )
        lines = [choice(starts) + "".join(self._some(pieces, 0, 4)) for _ in range(self._random.randint(1, 6))]
        lines.insert(self._random.randrange(len(lines)), choice(("# A=no", "  ; it's", "")))
        text = "\n".join(lines) + choice(("\n", ""))
        return re.sub(r"(?m)^([ \t]*#.*\\)$", r"\1.", text)  # versions of systemd differ in whether that continues

    def _setting(self, program: str, environment_file: str) -> str:
        choice = self._random.choice
        return choice(
            (
                *[f"Environment={self._joined([self._assignment() for _ in range(self._random.randint(1, 3))])}"] * 5,
                *[f"ExecStart={self._command(program)}"] * 2,
                *[f"EnvironmentFile={choice(('', '-'))}{environment_file}"] * 2,
                f"ExecStartPre={self._command(program)}",
                f"UnsetEnvironment={choice((*NAMES, self._assignment()))}",
                f"{choice(('Environment', 'EnvironmentFile', 'UnsetEnvironment', 'ExecStart', 'ExecStartPre'))}=",
                choice(("# Environment=A=no", "; ExecStart=/no \\", "EnvironmentFile=-/no/such/file")),
            )
        )

    def _command(self, program: str) -> str:
        choice = self._random.choice
        start = choice(("", "", "", "", "-", ":", "+", "-:")) + program
        words = [choice((start, start, f'"{start}"')), *(self._word() for _ in range(self._random.randint(0, 5)))]
        if self._random.random() < 0.15:
            words += [";", self._command(program)]
        return self._joined(words)

    def _assignment(self) -> str:
        name = self._random.choice(NAMES)
        return self._random.choice((f"{name}={self._word()}", self._quoted(f"{name}=")))

    def _word(self) -> str:
        parts = [self._quoted("") if self._random.random() < 0.35 else self._random.choice(self._pieces)]
        if self._random.random() < 0.4:
            parts += self._some((*self._pieces, self._quoted("")), 1, 2)
        return "".join(parts) if parts != [";"] else '";"'

    def _quoted(self, start: str) -> str:
        quote, other = self._random.sample("'\"", 2)
        inside = self._some((*self._pieces, *_BLANKS * 2, *[other] * 5), 0, 4)
        return f"{quote}{start}{''.join(inside)}{quote}"

    def _joined(self, words: list[str]) -> str:
        return words[0] + "".join(self._random.choice(_BLANKS) + word for word in words[1:])

    def _some(self, pieces: tuple[str, ...], least: int, most: int) -> list[str]:
        return self._random.choices(pieces, k=self._random.randint(least, most))
