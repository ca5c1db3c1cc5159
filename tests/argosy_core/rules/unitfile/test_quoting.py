"""Lines, words, variables and resets in the current dialect; tests/conformance compares them with the real systemd."""

from __future__ import annotations

import pytest

from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.spec import UnitSpec

MINIMAL = "[Service]\nExecStart=/bin/true\n"


def spec(text: str, unit: str = "web@3.service") -> UnitSpec:
    return parser.load(unit, marked(text))[0]


def warnings(text: str) -> str:
    return "\n".join(parser.check("web.service", text))


def problems(text: str) -> str:
    return "\n".join(map(str, parser.verify("web.service", text)[0]))


def arguments(line: str, **variables: str) -> list[str]:
    return spec(f"[Service]\nExecStart=/bin/echo {line}\n").exec_start[0].expand(variables)[1:]


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (r"caf\xc3\xa9 caf\u00e9 caf\303\251 \U0001F600", ["café", "café", "café", "😀"]),
        ("10\u00a0km 山\u3000田\u00a0", ["10\u00a0km", "山\u3000田\u00a0"]),
        (r"\d \x00 \400 \u12", [r"\d", r"\x00", r"\400", r"\u12"]),
        (r"""';' ";" \; a\;b a;b""", [";", ";", ";", r"a\;b", "a;b"]),
        ("a'b c'd '' \"'\"", ["ab cd", "", "'"]),
        ("'a \\\n   b'", ["a     b"]),
        ("90% full% 5%,", ["90%", "full%", "5%,"]),
    ],
)
def test_words(line: str, words: list[str]) -> None:
    assert arguments(line) == words


@pytest.mark.parametrize(
    ("line", "value", "words"),
    [
        ("$A", r"a\tb 'c d' e\ f", ["atb", "c d", "e f"]),
        ("$A", "it's so", ["its so"]),
        ("$A", "10\u00a0km", ["10\u00a0km"]),
        ("x$A ${A:-b} ${A $${A}", "1", ["x$A", "${A:-b}", "${A", "${A}"]),
        ("$A/b ${A.b} end", "1", ["", "end"]),
    ],
)
def test_variables(line: str, value: str, words: list[str]) -> None:
    assert arguments(line, A=value) == words


def test_references_that_are_always_empty_get_a_warning() -> None:
    assert "web.service:2: ExecStart: the argument '$HOME/x' is dropped" in warnings("[Service]\nExecStart=ls $HOME/x")
    assert "write $${#A} to pass it to a shell" in warnings("[Service]\nExecStart=sh -c 'echo ${#A}'")
    assert not warnings("[Service]\nExecStart=:ls $HOME/x")


def test_a_blank_after_a_backslash_ends_the_line() -> None:
    text = "[Service]\nExecStart=/bin/sleep 600 \\ \nUser=nobody\n"
    assert (spec(text).user, spec(text).exec_start[0].words) == ("nobody", ("/bin/sleep", "600", "\\"))
    assert warnings(text).startswith("web.service:2: white space follows the backslash")


def test_quadlet_trims_the_lines_that_it_joins() -> None:
    text = "[Unit]\nDescription=a \\ \n    b\n[Container]\nImage=x\n"
    assert spec(text).description == "a b"
    assert "backslash" not in warnings(text)


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("start", ["", "\ufeff"])
def test_line_ends_and_a_byte_order_mark_change_nothing(start: str, end: str) -> None:
    text = "[Service]\n\nExecStart=/bin/echo a \\\n b\nUser=web\n"
    assert spec(start + text.replace("\n", end)) == spec(text)


def test_an_unknown_escape_ends_a_line_of_variables() -> None:
    text = MINIMAL + "Environment=A=1 B=\\d+ C=3\nEnvironment=D=\\\\d+\n"
    assert spec(text).environment == {"A": "1", "D": "\\d+"}
    assert "web.service:3: Environment: \\d is not an escape sequence, so B=\\d+ and the rest" in warnings(text)


def test_lists_of_names_have_no_c_escapes() -> None:
    found = spec(MINIMAL + "PassEnvironment=A\\nB\nSupplementaryGroups=a\\tb\n")
    assert (found.pass_environment, found.supplementary_groups) == (["AnB"], ["atb"])


def test_a_specifier_is_not_a_prefix() -> None:
    assert not spec("[Service]\nExecStart=%i\n", "web@-x.service").exec_start[0].ignore_failure


def test_a_health_check_is_a_command_line() -> None:
    check = spec(MINIMAL + "[X-Argosy]\nHealthCheck=exec:/bin/test ${WHO} = caf\\u00e9 $$ %I\n", "w@a\\x20b").health
    assert check is not None and check.command is not None
    assert check.command.expand({"WHO": "a b"}) == ["/bin/test", "a b", "=", "café", "$", "a b"]


@pytest.mark.parametrize(
    ("lines", "part"),
    [
        (r"ExecStop=/bin/echo \xff", "are not UTF-8"),
        ("ExecStop= \\ ", "cannot contain double quotes, backslashes"),
        ("Environment=A=1 B", "'B' is not NAME=value"),
        ("EnvironmentFile=web.env", "an absolute path"),
        ("ExecStop=@/bin/sh $NAME", "may not be a variable"),
        ("\u00a0User=web", r"'\xa0User' has a space"),
        ("User=a\0b", "web.service:3: has a NUL character"),
        ("[X-Argosy]\nHealthCheck=exec:/bin/a ; /bin/b", "is one command"),
        ("[X-Argosy]\nHealthCheck=exec:+/bin/a", "only the command prefix ':'"),
        ("[X-fleet]\nGlobal=yes", "unknown section [X-fleet] (did you mean X-Fleet?)"),
        ("[X-Argos]\nPort=http", "did you mean X-Argosy?"),
        ("[X-Fleet]\nMachineMetdata=", "did you mean MachineMetadata?"),
    ],
)
def test_refused(lines: str, part: str) -> None:
    assert part in problems(f"{MINIMAL}{lines}\n")


def test_sections_of_other_programs_get_a_warning() -> None:
    assert "[X-Proxy] is not used here" in warnings(MINIMAL + "[X-Proxy]\nPort=80\n")


@pytest.mark.parametrize(
    ("section", "assignment"),
    [
        *(("X-Fleet", line) for line in "MachineMetadata=a=b MachineMetadata=a!=b MachineOf=db MachineID=m1".split()),
        *(("X-Fleet", line) for line in "Global=yes Conflicts=db* Replaces=db*".split()),
        *(
            ("X-Argosy", line)
            for line in "Port=http HealthCheck=tcp://:80 Replicas=3 Memory=1G OnPartition=stop".split()
        ),
        *(("Service", line) for line in "Nice=5 OOMScoreAdjust=5 CPUWeight=5 KillMode=mixed TimeoutAbortSec=5".split()),
        *(("Service", line) for line in "User=web PIDFile=/p MemoryMax=1G WorkingDirectory=/w Environment=A=1".split()),
    ],
)
def test_an_empty_value_resets_a_key(section: str, assignment: str) -> None:
    text = f"{MINIMAL}[{section}]\n{assignment}\n"
    reset = f"{text}{assignment.partition('=')[0]}=\n"
    assert spec(text) != spec(reset) == spec(MINIMAL)
    assert spec(f"{reset}{assignment}\n") == spec(text)


def test_a_reset_covers_the_old_name_of_a_key() -> None:
    found = spec(
        MINIMAL + "[X-Fleet]\nX-ConditionMachineMetadata=disk=hdd\nMachineMetadata=\nMachineMetadata=disk=ssd\n"
    )
    assert found.machine_metadata == [("disk", "ssd")]


def test_a_program_with_an_apostrophe_gets_a_warning() -> None:
    problems, warnings = parser.verify("web.service", '[Service]\nExecStart="/home/o\'hara/web"\n')
    assert not problems
    assert len(warnings) == 1 and "only the built-in supervisor" in warnings[0]
