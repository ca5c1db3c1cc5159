"""Secret= of containers and processes: what is accepted, and what becomes of it."""

from __future__ import annotations

import pytest

from argosy_core.rules.container import arguments
from argosy_core.rules.unitfile import parser, secrets
from argosy_core.rules.unitfile.container import keys, section
from argosy_core.rules.unitfile.secrets import Secret


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("db", Secret("db", target="/run/secrets/db")),
        ("db,target=pw,mode=0400,uid=7,gid=8", Secret("db", False, "/run/secrets/pw", 7, 8, 0o400)),
        ("db,target=/etc/pw", Secret("db", target="/etc/pw")),
        ("db,type=env", Secret("db", True, "db")),
        ("db,type=env,target=DB_PASSWORD", Secret("db", True, "DB_PASSWORD")),
    ],
)
def test_what_is_accepted(text: str, wanted: Secret) -> None:
    """Quadlet's forms."""
    assert secrets.parse(text) == wanted


@pytest.mark.parametrize(
    "text",
    [
        "",
        "../x",
        "registry/a",
        "db,type=file",
        "db,mode=0888",
        "db,mode=7777",
        "db,uid=x",
        "db,target=../x",
        "db,target=/a/../b",
        "db,target=/a:b",
        "db,type=env,mode=0400",
        "db,type=env,target=1A",
        "db,nonsense",
    ],
)
def test_what_is_refused(text: str) -> None:
    """With a sentence, and before anything is stored."""
    with pytest.raises(ValueError, match=r"\w"):
        secrets.parse(text)


@pytest.mark.parametrize(
    ("image", "registry"),
    [
        ("box", "docker.io"),
        ("library/box:1", "docker.io"),
        ("quay.io/a/b@sha256:0", "quay.io"),
        ("localhost/a", "localhost"),
        ("127.0.0.1:5000/a:1", "127.0.0.1:5000"),
    ],
)
def test_the_registry_of_an_image(image: str, registry: str) -> None:
    """As the engine reads its name."""
    assert secrets.registry_of(image) == registry


def _asked(*lines: str, kept: dict[str, bytes]) -> dict[str, object]:
    spec = section.ContainerSpec()
    for line in ("Image=a.example/x", *lines):
        key, _, value = line.partition("=")
        keys.KEYS[key](spec, value)
    return arguments.run_arguments(spec, "u.service", {}, {}, {}, kept)


def test_secrets_in_the_arguments_of_a_runner() -> None:
    """Files apart, variables among the others, the login of the image's registry."""
    kept = {"a": b"one\n", "b": b"\xff", "registry/a.example": b'{"username": "u", "password": "p"}'}
    asked = _asked("Secret=a,type=env,target=A", "Secret=b", kept=kept)
    assert "A=one" in asked.create["Env"]
    assert asked.secrets == ((Secret("b", target="/run/secrets/b"), b"\xff"),)
    assert asked.source.login == {"username": "u", "password": "p"}
    with pytest.raises(ValueError, match="argosy secret set c"):
        _asked("Secret=c", kept=kept)
    with pytest.raises(ValueError, match="is not UTF-8 text"):
        _asked("Secret=b,type=env", kept=kept)


def test_secrets_that_a_start_needs() -> None:
    """No login for an image that is never fetched."""
    spec = section.ContainerSpec(image="x", pull="never", secrets=[Secret("a"), Secret("a", True, "A")])
    assert section.secret_names(spec) == ["a"]
    spec.pull = "missing"
    assert section.secret_names(spec) == ["a", "registry/docker.io"]


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("db", Secret("db", False, "db", secrets.UNITS_OWN, secrets.UNITS_OWN, 0o400)),
        ("db,target=pw,mode=0440,gid=8", Secret("db", False, "pw", secrets.UNITS_OWN, 8, 0o440)),
        ("db,type=env,target=PW", Secret("db", True, "PW")),
    ],
)
def test_a_process_names_secrets_in_its_unit_file(text: str, wanted: Secret) -> None:
    """Files are the unit's user's alone, unless the unit says otherwise."""
    spec, warnings = parser.load("u.service", f"[Service]\nExecStart=/bin/true\n[X-Argosy]\nSecret={text}\n")
    assert (spec.secrets, warnings, parser.secret_names(spec)) == ([wanted], [], ["db"])


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ("[Service]\nExecStart=/bin/true\n[X-Argosy]\nSecret=db,target=/etc/pw\n", "a file name without /"),
        ("[Service]\nExecStart=/bin/true\n[X-Argosy]\nSecret=db,target=..\n", "a file name without /"),
        ("[Service]\nExecStart=/bin/true\n[X-Argosy]\nSecret=a,target=x\nSecret=b,target=x\n", "another secret"),
        ("[Container]\nImage=x\n[X-Argosy]\nSecret=db\n", "a container has Secret= in"),
    ],
)
def test_a_secret_that_a_process_cannot_have_is_refused(lines: str, reason: str) -> None:
    problems, _ = parser.verify("u.service", lines)
    assert [reason in problem.text for problem in problems] == [True], problems
