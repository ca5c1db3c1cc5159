"""``argosy unit exec``: a command inside a unit, from another machine, with pipes and with a terminal."""

from __future__ import annotations

import json
import os
import pty
import re
import select
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import PATIENCE_S, wait_until
from ..cluster import STAYS, Cluster, alive, argosy_command, environment, processes_of, request, running

FILE = (
    """[Service]
ExecStart=/bin/sleep 1000
Environment=COLOUR=green
WorkingDirectory=/usr
Restart=always
RestartSec=50ms
User=nobody
[X-Fleet]
MachineMetadata=name=m3
[X-Argosy]
"""
    + STAYS
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three machines; commands are given to the first, the unit runs on the third."""
    with running(tmp_path_factory.mktemp("cluster"), metadata={"m3": {"name": "m3"}}) as made:
        made.submit("u.service", FILE if os.getuid() == 0 else FILE.replace("User=nobody\n", ""))
        made.start("u")
        yield made


def await_sessions(cluster: Cluster) -> None:
    """Wait until a command can run in the unit."""
    words = [argosy_command(), "--context", str(cluster.context), "unit", "exec", "u", "--", "/bin/true"]
    options = {"env": environment(cluster.home), "stdin": subprocess.DEVNULL, "capture_output": True}
    wait_until("a session", lambda: subprocess.run(words, check=False, **options).returncode == 0)


class Screen:
    """A terminal on which ``argosy unit exec`` runs."""

    def __init__(self, cluster: Cluster, *command: str) -> None:
        self.text = ""
        self.pid, self.handle = pty.fork()
        if self.pid == 0:
            words = [argosy_command(), "--context", str(cluster.context), "unit", "exec", *command]
            os.execve(words[0], words, environment(cluster.home) | {"COLUMNS": "", "LINES": ""})

    def type(self, text: str) -> None:
        os.write(self.handle, text.encode())

    def await_(self, pattern: str) -> str:
        def poll() -> str | None:
            if select.select([self.handle], [], [], 0)[0]:
                try:
                    self.text += os.read(self.handle, 65536).decode("utf-8", "replace")
                except OSError:
                    pass
            found = re.search(pattern, self.text)
            return found.group(0) if found else None

        try:
            return wait_until(f"{pattern!r} on the screen", poll)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.text!r}") from None

    def end(self) -> int:
        _, status = os.waitpid(self.pid, 0)
        os.close(self.handle)
        return os.waitstatus_to_exitcode(status)


def _left(cluster: Cluster) -> list[Path]:
    return list((cluster.dir / "m3" / "units" / "u.service").glob("exec.*"))


def test_a_command_runs_in_the_context_of_its_unit(cluster: Cluster) -> None:
    """It has the unit's user, directory and environment, separate outputs, and its own exit status."""
    script = 'echo "$COLOUR $ARGOSY_MACHINE $(pwd) $(id -un)"; echo wrong >&2; exit 7'
    done = cluster.argosy("unit", "exec", "u", "--", "/bin/sh", "-c", script)
    assert done.returncode == 7, done.stderr
    user = "nobody" if os.getuid() == 0 else subprocess.check_output(["id", "-un"], text=True).strip()
    assert done.stdout == f"green m3 /usr {user}\n"
    assert done.stderr == "wrong\n"
    assert not _left(cluster)


def test_input_goes_in_and_all_of_the_output_comes_out(cluster: Cluster) -> None:
    """Ten megabytes pass in each direction without loss, and the end of the input is delivered."""
    data = os.urandom(10_000_000)
    words = [argosy_command(), "--context", str(cluster.context), "unit", "exec", "u", "--", "cat"]
    done = subprocess.run(
        words, input=data, capture_output=True, env=environment(cluster.home), timeout=90, check=False
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout == data


def test_a_command_that_cannot_run_reports_why(cluster: Cluster) -> None:
    """No such program, no such unit, a unit that does not run."""
    done = cluster.argosy("unit", "exec", "u", "--", "no-such-program")
    assert (done.returncode, "no such program" in done.stderr) == (127, True), done.stderr
    done = cluster.argosy("unit", "exec", "nothing", "--", "true")
    assert (done.returncode, "unknown unit nothing.service" in done.stderr) == (1, True), done.stderr
    cluster.submit("idle.service", "[Service]\nExecStart=/bin/true\n")
    done = cluster.argosy("unit", "exec", "idle", "--", "true")
    assert (done.returncode, "idle.service does not run" in done.stderr) == (1, True), done.stderr


def test_a_terminal(cluster: Cluster) -> None:
    """A shell that has job control, the size of the window, and Ctrl-C for what runs in it."""
    screen = Screen(cluster, "u", "--", "/bin/sh")
    screen.await_(r"[$#] ")
    screen.type("stty size; tty; echo $((6 * 7)).\r")
    screen.await_(r"\n24 80\r\n/dev/pts/\d+\r\n42\.")
    screen.type("sleep 500; echo after=$?\r")
    wait_until(
        "the shell waits for it",
        lambda: any(process.command.strip() == "sleep 500" for process in processes_of(cluster.dir / "m3")),
    )
    screen.type("\x03")
    screen.type("echo and on\r")
    screen.await_(r"(\n|[^o] )and on\r")  # the echo of what was typed is "echo and on"
    screen.type("exit 5\r")
    assert screen.end() == 5


def test_a_session_does_not_hold_up_its_unit(cluster: Cluster) -> None:
    """An interactive shell ignores SIGTERM; the restart does not wait for it."""
    before = int(cluster.row("u.service")["pid_or_container"])
    screen = Screen(cluster, "u", "--", "/bin/bash")
    screen.await_(r"[$#] ")
    screen.type("trap '' HUP TERM; echo $((40 + 2)).\r")
    screen.await_(r"[\r\n]42\.")
    cluster.ok("unit", "restart", "u")
    assert int(cluster.row("u.service")["pid_or_container"]) != before
    assert screen.end() == 128 + signal.SIGKILL


def test_a_session_is_removed_when_its_client_is_gone(cluster: Cluster) -> None:
    """It is ended when its client has not polled for a while."""
    words = [
        argosy_command(),
        "--context",
        str(cluster.context),
        "unit",
        "exec",
        "u",
        "--",
        "/bin/sh",
        "-c",
        "echo $$; sleep 600",
    ]
    operator = subprocess.Popen(words, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL, env=environment(cluster.home))
    assert operator.stdout is not None
    inside = int(operator.stdout.readline())
    assert alive(inside)
    operator.kill()
    operator.wait()
    operator.stdout.close()
    wait_until("it is ended", lambda: not alive(inside))
    assert not _left(cluster)


def test_a_session_outlives_the_shim_and_ends_with_its_guard(cluster: Cluster) -> None:
    """It continues when the guard takes over, and no client is left waiting for a command that is gone."""
    words = [
        argosy_command(),
        "--context",
        str(cluster.context),
        "unit",
        "exec",
        "u",
        "--",
        "/bin/sh",
        "-c",
        "echo up; read x; echo $x; read y; exit 7",
    ]
    file = cluster.dir / "m3" / "units" / "u.service" / "state.json"
    main = cluster.row("u.service")["pid_or_container"]
    for both in (False, True):
        with subprocess.Popen(
            words,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            stdin=subprocess.PIPE,
            text=True,
            env=environment(cluster.home),
        ) as operator:
            assert operator.stdout is not None and operator.stdin is not None
            assert operator.stdout.readline() == "up\n"
            shim = json.loads(file.read_text())["shim"]["pid"]
            if both:  # it is the guard of the one before, and has none
                os.kill(shim, signal.SIGKILL)
                _, said = operator.communicate(timeout=PATIENCE_S)
                assert (operator.returncode, "its shim ended" in said) == (255, True), said
                break
            os.kill(shim, signal.SIGKILL)
            wait_until("its guard", lambda shim=shim: json.loads(file.read_text())["shim"]["pid"] != shim)  # type: ignore[misc]
            operator.stdin.write("still here\n")
            operator.stdin.flush()
            assert operator.stdout.readline() == "still here\n"
            operator.stdin.write("bye\n")
            operator.stdin.flush()
            operator.communicate(timeout=PATIENCE_S)
            assert operator.returncode == 7
    # the state of the old process is active, too, until its machine reports the end
    wait_until(
        "a new process", lambda: (row := cluster.row("u"))["active"] == "active" and row["pid_or_container"] != main
    )
    await_sessions(cluster)


def test_a_session_of_a_host_that_was_killed_is_ended_by_the_next(cluster: Cluster) -> None:
    """No client could reach it any more, and it would run as long as the unit does."""
    words = [
        argosy_command(),
        "--context",
        str(cluster.context),
        "unit",
        "exec",
        "u",
        "--",
        "/bin/sh",
        "-c",
        "trap '' HUP; echo $$; sleep 600",
    ]
    with subprocess.Popen(
        words,
        stdout=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env=environment(cluster.home),
    ) as operator:
        assert operator.stdout is not None
        inside = int(operator.stdout.readline())
        old = cluster.kill_host("m3")
        cluster.await_new_host("m3", old)
        wait_until("it is ended", lambda: not alive(inside))
        operator.kill()
    await_sessions(cluster)


def test_invalid_session_requests_are_refused_with_a_message(cluster: Cluster) -> None:
    """Wrong types for the size, arguments and input, a command that no shim reads, and an integer as a secret."""
    asked = {"unit": "u.service", "argv": ["/bin/true"], "size": None}
    wrong = [
        ("unit.enter", {**asked, "size": [1]}, "length 2"),
        ("unit.enter", {**asked, "argv": "x"}, "argv"),
        ("unit.enter", {**asked, "argv": ["\u00e9" * 100_000] * 15}, "command_bytes_max"),
        (
            "unit.exchange",
            {"unit": "u.service", "machine": "m3", "session": "x", "wait": float("nan")},
            "a number of seconds",
        ),
        ("secret.set", {"name": "zeros", "value": 7}, "bytes"),
    ]
    for verb, args, told in wrong:
        with pytest.raises(Exception, match=told):
            cluster.ask(verb, **args)
    assert not cluster.ask("secret.list")
    wait_until("what the sessions before this left to be gone", lambda: not _left(cluster))


def test_snapshots_with_secrets_are_for_administrators(cluster: Cluster) -> None:
    """Any process of the host could read them from an unauthenticated listener."""
    cluster.ask("secret.set", name="word", value=b"not-for-everybody")
    assert request(cluster.client_port(1), "POST", "/v3/maintenance/snapshot", b"{}").status == 403
    assert cluster.administer(1, "POST", "/v3/maintenance/snapshot", b"{}").status == 200
    cluster.ok("cluster", "snapshot", "save", str(cluster.dir / "saved"))
    cluster.ask("secret.delete", name="word")
