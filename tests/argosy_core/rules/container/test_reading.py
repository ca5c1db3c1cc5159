"""Quotes, variables, health checks and [Service] mean in a container's file what they mean to Quadlet and Podman."""

from __future__ import annotations

import math

import pytest

from actors.unit.drivers import driver_of
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.container import companions, variables
from argosy_core.rules.unitfile.host_ports import fixed_ports

from .requests import IMAGE, UNIT, body, context_of, host, load, problems, start, text_of, warnings

FROM_FILE = "[Service]\nEnvironmentFile=/service.env"


@pytest.mark.parametrize(
    ("value", "test"),
    [
        ("CMD-SHELL test -d /", ["CMD-SHELL", "test -d /"]),
        ("CMD a  b", ["CMD", "a", "b"]),
        ('"test -d /"', ["CMD-SHELL", "test -d /"]),
        ("sh -c \"echo 'a'\"", ["CMD-SHELL", "sh -c \"echo 'a'\""]),
        ("[ -f /ready ]", ["CMD-SHELL", "[ -f /ready ]"]),
        ('["a b"]', ["CMD-SHELL", "a b"]),
        ('["CMD", "a b", "c"]', ["CMD", "a b", "c"]),
        ('["CMD-SHELL", "a | b"]', ["CMD-SHELL", "a | b"]),
        ("test $${A} = $B", ["CMD-SHELL", "test ${A} = $B"]),
        ("NONE", ["NONE"]),
    ],
)
def test_health_commands(value: str, test: list[str]) -> None:
    assert body(f"HealthCmd={value}")["Healthcheck"]["Test"] == test


def test_a_disabled_interval_turns_the_check_off_in_any_order() -> None:
    lines = ["HealthCmd=true", "HealthInterval=disable"]
    assert body(*lines)["Healthcheck"] == body(*lines[::-1])["Healthcheck"] == {"Test": ["NONE"]}


def test_an_empty_value_restores_the_default() -> None:
    lines = ["User=a", "Memory=1G", "HealthCmd=a", "HealthRetries=9", "Pull=never", "Exec=a", "ReadOnly=yes"]
    assert load(*lines, *(line.partition("=")[0] + "=" for line in lines)) == load()


def test_quotes_and_escapes_depend_on_the_key() -> None:
    found = body(r"""Exec=a\tb 'c "d' \u00e9 ;""", 'WorkingDir="/a b"', r"Sysctl='net.a=1 \t'", r"Volume=/a\t b:/c:ro")
    assert found["Cmd"] == ["a\tb", 'c "d', "é", ";"]
    assert found["WorkingDir"] == "/a b"
    assert found["HostConfig"]["Sysctls"] == {"net.a": r"1 \t"}
    assert found["HostConfig"]["Mounts"][0]["Source"] == r"/a\t b"


def test_lines_are_joined_without_a_space() -> None:
    assert body("Exec=a\\", "  b \\ ", "# comment", "c\u00a0")["Cmd"] == ["ab", "c"]
    assert body("Exec=a \\", "", "User=b")["User"] == "b"


def test_what_quadlet_would_drop_is_kept_with_a_warning() -> None:
    assert body(r"Label=a=\.")["Labels"]["a"] == r"\."
    assert "Quadlet would ignore the line" in warnings(r"Label=a=\.")[0]
    assert body('Exec=a "" b')["Cmd"] == ["a", "", "b"]


def test_the_value_of_a_specifier_is_never_split() -> None:
    spec = parser.load_as(r"web@a\x20b.service", text_of("Exec=%I"), parser.Dialect.CURRENT)
    assert start(spec).create["Cmd"] == ["a b"]


def test_variables_of_the_service_are_replaced_in_every_key_and_stay_outside() -> None:
    found = body(
        "Image=${DOMAIN}/app:${TAG}",
        "Environment=URL=https://${DOMAIN}/ HASH=$$2y$$05 TAG",
        "Label=route=Host(${DOMAIN})",
        "Volume=/srv/${DOMAIN}:/data:Z",
        "[Service]\nEnvironment=DOMAIN=example.test TAG=1 https_proxy=p",
    )
    assert found["Image"] == "example.test/app:1"
    assert sorted(found["Env"]) == ["HASH=$2y$05", "TAG=1", "URL=https://example.test/", "https_proxy=p"]
    assert found["Labels"]["route"] == "Host(example.test)"
    assert found["HostConfig"]["Binds"] == ["/srv/example.test:/data:Z"]


def test_the_whole_environment_or_no_proxies() -> None:
    service = "[Service]\nEnvironment=A=1 no_proxy=x"
    assert {"A=1", "no_proxy=x"} <= set(body("EnvironmentHost=yes", service)["Env"])
    assert body("Environment=n* A", "HttpProxy=no", service)["Env"] == ["A=1", "no_proxy=x"]
    assert body("HttpProxy=no", service)["Env"] == []


def test_variables_on_the_wrong_side_get_a_warning() -> None:
    lines = ("Environment=A=1", "HealthCmd=echo ${A}")
    assert body(*lines)["Healthcheck"]["Test"] == ["CMD-SHELL", "echo "]
    assert warnings(*lines)[0].startswith("HealthCmd: ${A} is empty, because [Service] does not set it")
    assert warnings("[Service]\nEnvironment=A=1")[0].startswith("Environment: the container does not get A")
    assert warnings(FROM_FILE)[0].startswith("EnvironmentFile: the container does not get these variables")


@pytest.mark.parametrize(
    ("lines", "warning"),
    [
        (["[Service]\nPassEnvironment=A"], "PassEnvironment: the container does not get A"),
        (["Exec=a ${PORT}", FROM_FILE, "[X-Argosy]\nPort=p"], "EnvironmentFile: the container does not get"),
        (["Exec=a ${A}", FROM_FILE, "Environment=A=1"], "EnvironmentFile: the container does not get"),
        (["EnvironmentFile=/other", FROM_FILE], "EnvironmentFile: the container does not get"),
        (["Exec=a ${A}", FROM_FILE], "EnvironmentFile: the container does not get"),
        (["Environment=A=1", "HealthCmd=a ${A}", FROM_FILE], "HealthCmd: ${A} is the service's, not the container's"),
        (["Entrypoint="], "Entrypoint: as in Podman, an empty value removes"),
    ],
)
def test_what_the_legacy_dialect_gave_to_the_container_is_not_lost_silently(lines: list[str], warning: str) -> None:
    assert warnings(*lines)[0].startswith(warning)


@pytest.mark.parametrize(
    "lines",
    [
        ["EnvironmentFile=/service.env", FROM_FILE],
        ["EnvironmentHost=yes", FROM_FILE],
        ["Environment=A", "[Service]\nPassEnvironment=A\nEnvironment=ARGOSY_B=1"],
    ],
)
def test_variables_that_reach_the_container_get_no_warning(lines: list[str]) -> None:
    assert not warnings(*lines)


def test_variables_that_are_known_late_cannot_make_a_command_huge() -> None:
    spec = load("Environment=A=${ARGOSY_UNIT}" + "x" * 30_000, "Exec=" + "${A}" * 100)
    with pytest.raises(ValueError, match="its variables add more than"):
        start(spec)


@pytest.mark.parametrize("line", ["Volume=a.volume:/a:U", "Mount=src=a.volume,dst=/a,U"])
def test_the_option_u_cannot_reach_a_volume_that_is_mounted_at_the_start(line: str) -> None:
    lines = (line, companions.embedded("a.volume", "[Volume]\nDriver=other"))
    assert any("U has no effect" in warning for warning in warnings(*lines))
    assert start(load(*lines)).preparation.chowned == ()


def test_exec_falls_back_to_the_variables_of_the_container() -> None:
    lines = ("Exec=echo ${A} ${B}", "Environment=A=1 B=2")
    assert body(*lines)["Cmd"] == ["echo", "1", "2"]
    assert body(*lines, "[Service]\nEnvironment=B=3")["Cmd"] == ["echo", "1", "3"]
    assert not warnings(*lines)
    assert "would be empty with Podman" in parser.verify(UNIT, text_of(*lines))[1][0]


def test_variables_of_a_file_are_replaced_at_the_start() -> None:
    lines = ("Image=r.example/app:${TAG}", "Volume=${DATA}:/a", "Volume=db:/b", "User=${ID}", "Group=1", "Memory=${M}")
    spec = load(*lines, FROM_FILE, "Environment=M=8M", "LimitNOFILE=9", "TimeoutStopSec=7")
    assert (spec.volumes, parser.secret_names(spec)) == (("db",), ["registry/r.example"])
    found = start(spec, {"/service.env": b"TAG=2\nDATA='/srv/a b'\nID=5\nM=9M"}).create
    assert (found["Image"], found["User"], found["StopTimeout"], found["Env"]) == ("r.example/app:2", "5:1", 7, [])
    options = found["HostConfig"]
    assert (options["Mounts"][0]["Source"], options["Memory"], len(options["Ulimits"])) == ("/srv/a b", 9 * 2**20, 1)


def test_no_login_is_sent_to_a_registry_that_a_file_names() -> None:
    lines = ("Image=${HOST}:5000/app", FROM_FILE)
    assert parser.secret_names(load(*lines)) == []
    assert "no login is used" in warnings(*lines)[0]


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("Volume=${A}:/a", "Volume: the name of a volume is needed before the start"),
        ("Network=${B}", "Network: is needed before the start"),
        ("Image=${NONE}", "Image=${NONE}: '' is not an image"),
        ("Label=${C}=1", "are Argosy's own"),
    ],
)
def test_a_start_fails_if_a_file_supplies_what_it_may_not(line: str, error: str) -> None:
    spec = load(line, FROM_FILE, "Environment=B=none")
    with pytest.raises(ValueError) as caught:
        start(spec, {"/service.env": b"A=data\nB=host\nC=argosy.fenced"})
    assert error in str(caught.value)


@pytest.mark.parametrize("line", ["Secret=${A}", "Network=${A}", "Volume=data-${A}:/a"])
def test_what_the_cluster_must_know_cannot_come_from_a_file(line: str) -> None:
    assert "is needed before the start" in problems(line, FROM_FILE)[0][1]


def test_the_scheduler_knows_ports_from_variables() -> None:
    spec = load("PublishPort=${A}:80", "PublishPort=${PORT}:81", "[Service]\nEnvironment=A=8\n[X-Argosy]\nPort=p:9")
    assert [port.number for port in fixed_ports(spec)] == [8, 9]


def test_variables_cannot_make_a_file_huge() -> None:
    found = problems("Label=a=" + "${A}" * 100, "[Service]\nEnvironment=A=" + "x" * 20_000)
    found += problems("Exec=" + "${A}" * 100, "Environment=A=" + "x" * 20_000)
    assert [text.partition(":")[0] for _, text in found] == ["expanded_chars_max"] * 2


def test_an_environment_file_is_taken_as_typed() -> None:
    lines = ["USER=admin", "LANG=de", "HOME=/data", "PATH=/opt", r"PASSWORD=a\b", 'Q="a" ', "cluster.name=one"]
    data = "\ufeff" + "\r\n".join(["  # comment", *lines, "UNSET", " A"])
    found = body("EnvironmentFile=/e", "[Service]\nEnvironment=A=1", files={"/e": data.encode()})
    assert found["Env"] == [*lines, "A=1"]


def test_an_environment_file_that_podman_would_misread_or_refuse() -> None:
    assert [w[:6] for w in variables.read_file({}, b'A=1\nexport B=2\nC="3"').warnings] == ["line 2", "line 3"]
    assert [w[:6] for w in variables.read_file({}, b"A=a b\nB=2 ").warnings] == ["line 2"]
    assert variables.read_file({}, b"A=1\rB=2\r\nC=3").values == {"A": "1", "B": "2", "C": "3"}
    with pytest.raises(ValueError, match="UTF-16"):
        variables.read_file({}, "A=1".encode("utf-16"))
    with pytest.raises(ValueError, match="line 1 has no name"):
        variables.read_file({}, b"=1")


def test_a_secret_may_be_a_variable_that_images_set() -> None:
    assert start(load("Secret=a,type=env,target=USER"), a=b"me").create["Env"] == ["USER=me"]


def test_a_session_keeps_the_variables_of_the_container() -> None:
    spec = load("[Service]\nEnvironment=A=1\n[X-Argosy]\nPort=p")
    assert driver_of(spec).session_command("s", ("sh",), context_of(spec)).environment == {}


def test_the_user_of_commands_on_the_machine_is_refused() -> None:
    assert [key for key, _ in problems("User=1", "[Service]\nUser=nobody\nGroup=nogroup\nExecStartPre=/bin/true")] == [
        "User",
        "Group",
    ]


@pytest.mark.parametrize(
    ("own", "of_service", "seconds"),
    [("", "", 10), ("", "120", 120), ("30", "120", 30), ("30", "5", 5), ("200", "", 200), ("", "infinity", math.inf)],
)
def test_the_shorter_stop_timeout_holds(own: str, of_service: str, seconds: float) -> None:
    spec = load(f"StopTimeout={own}", f"[Service]\nTimeoutStopSec={of_service}" if of_service else "")
    assert spec.timeout_stop_sec == seconds
    assert start(spec).create["StopTimeout"] == (seconds if math.isfinite(seconds) else -1)


def test_limits_of_the_service() -> None:
    service = "MemoryMax=64M MemorySwapMax=0 CPUWeight=200 TasksMax=50 LimitNOFILE=5:6 LimitCORE=0 NoNewPrivileges=yes"
    found = host("Memory=1G", "PidsLimit=20", "Ulimit=core=1", "[Service]", *service.split())
    assert [found[key] for key in ("Memory", "MemorySwap", "CpuShares", "PidsLimit")] == [2**26, 2**26, 2048, 20]
    assert found["Ulimits"] == [{"Name": "nofile", "Soft": 5, "Hard": 6}, {"Name": "core", "Soft": 1, "Hard": 1}]
    assert found["SecurityOpt"] == ["no-new-privileges"]


@pytest.mark.parametrize(
    "line", ["Nice=5", "WorkingDirectory=/a", "MemoryHigh=1G", "PrivateTmp=yes", "DynamicUser=yes"]
)
def test_keys_for_processes_get_a_warning_even_where_systemd_runs(line: str) -> None:
    (warning,) = parser.check(UNIT, f"[Service]\n{line}\n[Container]\nImage={IMAGE}", has_systemd=True)
    assert f"{line.partition('=')[0]}: accepted, and without effect" in warning


@pytest.mark.parametrize(
    ("lines", "is_left"),
    [
        (["Volume=/srv/a:/a"], True),
        (["Volume=/srv/a:/a:Z"], True),
        (["Mount=type=bind,src=/srv/a,dst=/a"], True),
        (["Volume=${A}:/a", FROM_FILE], True),
        (["Volume=/srv/a:/a:ro,Z"], False),
        (["Volume=data:/a"], False),
        (["Volume=/run/a.sock:/a"], False),
        (["Volume=%S/a/b:/a", "[Service]\nStateDirectory=a"], False),
        (["Volume=/srv/a:/a", "[X-Fleet]\nGlobal=yes"], False),
    ],
)
def test_data_that_stays_behind(lines: list[str], is_left: bool) -> None:
    found = [warning for warning in warnings(*lines) if not warning.startswith("EnvironmentFile: ")]
    assert ["stays behind when the unit moves" in warning for warning in found] == [True] * is_left
