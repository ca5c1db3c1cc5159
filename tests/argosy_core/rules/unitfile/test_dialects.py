"""A stored unit means what it meant to 0.2.0, and a submitted one is marked only if that makes a difference."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest

from argosy_core.rules.unitfile import environment, parser, readings, syntax
from argosy_core.rules.unitfile.dialect import Dialect, marked, unmarked
from argosy_core.rules.unitfile.syntax import UnitFileError

from ....previous import BEFORE_DIALECTS, python_for, unpack_previous
from .generated import Generator
from .meanings import meaning

slow = pytest.mark.slow("It takes too long for `make test`.")
UNIT = "web.service"
MINIMAL = "[Service]\nExecStart=/bin/true\n"
SAME = (
    MINIMAL
    + "ExecReload=/bin/kill \\\n    -HUP $MAINPID\nEnvironment='A=b c'\n[X-Argosy]\nHealthCheck=exec:test 'a b'\n"
)
DIFFERENT = "[Service]\nExecStart=/bin/sleep 600 \\ \nUser=nobody\n"


def test_a_file_with_one_reading_is_stored_as_it_is() -> None:
    assert readings.to_store(UNIT, SAME) == SAME


@pytest.mark.parametrize(
    ("text", "change"),
    [
        (DIFFERENT, "User: '' becomes 'nobody'"),
        (MINIMAL + "Environment=A=caf\\xc3\\xa9\n", "Environment A: 'cafÃ©' becomes 'café'"),
        (MINIMAL + "ExecStop=/bin/ls $A/b\n", "ExecStop: variables in /bin/ls '$A/b' are replaced as in systemd"),
        (MINIMAL + "ExecStop=/bin/ls $A\nPassEnvironment=A\n", "ExecStop: variables in"),
        (MINIMAL + "EnvironmentFile=/etc/web\n", "EnvironmentFile: the files are read exactly as systemd reads them"),
        (MINIMAL + "[X-Argosy]\nHealthCheck=exec:test ${A}\n", "Health Command: variables in test '${A}'"),
        (MINIMAL + "[X-Fleet]\nMachineOf=db\nMachineOf=\n", "MachineOf: ['db.service'] becomes []"),
    ],
)
def test_a_file_with_two_readings_is_marked(text: str, change: str) -> None:
    stored = readings.to_store(UNIT, text)
    assert stored == marked(text)
    assert change in "\n".join(readings.changes(UNIT, text, stored))


def test_a_submitted_marker_has_no_effect() -> None:
    twice = marked(SAME) + marked("")
    assert readings.to_store(UNIT, twice) == unmarked(twice) == SAME


def test_a_marker_is_void_if_the_text_was_changed() -> None:
    """A host of 0.2.0 takes this for a change of Environment=, which operators may make."""
    stored = marked(MINIMAL + "User=web\nEnvironment=A=1\n")
    assert parser.load(UNIT, stored.replace("A=1", "A=1\rUser=root"))[0].user == "web"


def test_the_name_of_an_instance_does_not_change_the_dialect() -> None:
    """Whoever starts an instance chooses its name, and 0.2.0 has checked the template only in its own dialect."""
    template = MINIMAL + "User=web\nExecStartPre=-%i\nEnvironment=A=1\rUser=root\n"
    assert parser.load("web@true.service", template)[0].user == "web"
    with pytest.raises(UnitFileError, match="a command is missing"):
        parser.load("web@-.service", template)


def test_a_health_check_that_never_ran_does_not_change_the_dialect() -> None:
    """0.2.0 accepted this command, and failed to split it at each check."""
    spec, _ = parser.load(UNIT, DIFFERENT + "[X-Argosy]\nHealthCheck=exec:test 'a\\'b'\n")
    assert spec.user == ""


@pytest.mark.parametrize(
    "lines", ["[Unit]\nDocumentation=https://example.org/%D0%B0\n", "[X-Other]\nMemory=50%\nFormat=%d\n"]
)
def test_values_that_nobody_reads_need_no_new_version(lines: str) -> None:
    text = MINIMAL + lines
    assert readings.to_store(UNIT, text) == text


def test_the_marker_consists_of_settings_that_operators_cannot_change() -> None:
    for start in (MINIMAL, MINIMAL + "Environment=A=1 \\"):
        settings = syntax.read(UNIT, marked(start), Dialect.LEGACY).settings
        assert [setting.section for setting in settings[-2:]] == ["X-Argosy-Dialect"] * 2


@pytest.mark.parametrize("line", ["PreferSite=no", "MaxUnavailable=10%", "Keys=jobs/ read", "OnVolumeLoss=wait"])
def test_a_file_with_a_later_key_is_stored_as_the_earlier_releases_did(line: str) -> None:
    """Another text would restart its unit when an unchanged file is submitted again."""
    text = f"{MINIMAL}[X-Argosy]\n{line}\n"
    assert readings.to_store("web@.service", text) == marked(text)


def test_an_unchanged_file_keeps_its_marker() -> None:
    assert readings.to_store(UNIT, SAME, stored=marked(SAME)) == marked(SAME)


def test_a_stored_file_that_is_now_refused_still_loads() -> None:
    text = MINIMAL + "[X-fleet]\nGlobal=yes\n"
    assert not parser.load(UNIT, text)[0].is_global
    with pytest.raises(UnitFileError):
        readings.to_store(UNIT, text, stored=text)


# -- against the parser of 0.2.0 ------------------------------------------------------------------------

#: Values of many kinds; each is tried with every key.
VALUES = [
    *"0 1 5 0755 1.5 -5 +5 yes no infinity 5s 1min 1G 50% 50%% $A/b $B 1:2 TERM always keep host none daily *:0/15 a a.service".split(),
    *"/a -/a /a/ ~ a/b a:b /a:/b a:/b:ro ./a:/b 80:80 a=b A=${B} $A $$A %i %I %h a,b CAP_CHOWN 1.1.1.1 a:1.1.1.1".split(),
    *(
        "",
        "a b",
        '"a b"',
        "'/a b'",
        "a\u00a0b",
        "a\u00a0",
        "a\rb",
        r"/a\x41\d",
        r"A=\xc3\xa9",
        'A="b c" D',
        "a \\\n  b",
    ),
    *("CMD a b", '["a", "b"]', "/a ';' /b", "exec:/a ${B} \\t", "tcp://:80", "type=tmpfs,target=/a", "a \\ \nb"),
]
_BASES = {
    ".service": "[Service]\nType=oneshot\nExecStart=/bin/true\n",
    ".timer": "[Timer]\nOnCalendar=daily\n",
    "Container": "[Container]\nImage=app\n",
}


@pytest.fixture(scope="module")
def earlier(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_previous(tmp_path_factory.mktemp("earlier"), BEFORE_DIALECTS)


def ask(source: Path, *arguments: str | Path, given: object = None) -> Any:
    """What a Python program prints as JSON, with that version on its path."""
    done = subprocess.run(
        [python_for(source), "-P", *arguments],
        input=json.dumps(given),
        env={**os.environ, "PYTHONPATH": str(source)},
        capture_output=True,
        text=True,
        check=True,
    )
    return json.loads(done.stdout)


def restricted(new: Any, old: Any) -> Any:
    """A meaning without the fields that the earlier version does not have."""
    if isinstance(new, dict) and isinstance(old, dict) and "fields" in old:
        return {"fields": {name: restricted(new["fields"].get(name), item) for name, item in old["fields"].items()}}
    if isinstance(new, list) and isinstance(old, list) and len(new) == len(old):
        return [restricted(*pair) for pair in zip(new, old, strict=True)]
    return new


def assert_same_meanings(source: Path, files: list[tuple[str, str]]) -> None:
    meanings = ask(source, Path(__file__).with_name("meanings.py"), given=files)
    accepted = [(file, old) for file, old in zip(files, meanings, strict=True) if old is not None]
    assert len(accepted) > len(files) / 5
    changed = [text for (unit, text), old in accepted if restricted(meaning(unit, text), old) != old]
    assert not changed, f"{len(changed)} files have changed their meaning, such as {changed[:: len(changed) // 8 + 1]}"


@slow
def test_generated_files_keep_their_meaning(earlier: Path) -> None:
    assert_same_meanings(earlier, [("a@b-c.service", Generator(seed).service("/bin/a", "/e")) for seed in range(600)])


@slow
def test_every_key_keeps_its_meaning(earlier: Path) -> None:
    files = []
    for suffix, section, key in ask(earlier, Path(__file__).with_name("meanings.py"), "keys"):
        start = f"{_BASES.get(section, _BASES[suffix])}[{section}]\n{key}="
        texts = [f"{start}{value}\n" for value in VALUES]
        texts += [f"{start}{value}\n{key}=\n" for value in ("1", "a", "/a", "a=b")]
        if (suffix, section) == (".service", "Service"):
            texts += [f"{_BASES['Container']}[Service]\n{key}={value}\n" for value in ("1", "a", "/a", "a=b", "50%")]
        files += [(f"a@b-c{suffix}", text) for text in texts]
    assert_same_meanings(earlier, files)


@slow
def test_environment_files_keep_their_meaning(earlier: Path) -> None:
    texts = [start + Generator(seed).environment_file() for seed in range(1000) for start in ("", "\ufeff")]
    program = "import json, sys, fleet.environment as e; print(json.dumps([*map(e.parse, json.load(sys.stdin))]))"
    assert [environment.read_legacy(text.encode()).values for text in texts] == ask(earlier, "-c", program, given=texts)


@slow
def test_the_marker_changes_nothing_for_the_earlier_version(earlier: Path) -> None:
    """A machine that rolls back still runs its units."""
    texts = [SAME, DIFFERENT, MINIMAL.rstrip(), MINIMAL + "User=web \\"]
    program = Path(__file__).with_name("meanings.py")
    plain, with_marker = (ask(earlier, program, given=[(UNIT, mark(text)) for text in texts]) for mark in (str, marked))
    assert None not in plain and plain == with_marker
