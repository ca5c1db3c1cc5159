"""The Docker Engine's API, for threads: each call has a deadline and ends in one of three errors.

A request that was not answered may have been executed.  It raises :class:`EngineUnavailable`, and the caller must
query the state again.
"""

from __future__ import annotations

import json
import math
import re
import signal
import socket
import threading
import time
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from datetime import datetime
from http.client import HTTPException
from typing import Any

from argosy_core.rules.container.engine_settings import Settings
from argosy_core.rules.service import Exit
from argosy_core.rules.sessions import Execute
from argosy_core.rules.workloads import ENGINE_HUNG_S
from kernel.errors import ExpectedError
from kernel.util.one_line import last_line
from kernel.util.unix_http import UnixConnection

from .pulse import EnginePulse
from .settings import engine_run, read_settings
lazy from . import docker_api
lazy from .docker_api import CancellableStream, encode_header

#: Seconds the engine has to answer a query, to send a signal, and to create or remove something.
QUERY_S_MAX = 10.0
SIGNAL_S_MAX = 5.0
CHANGE_S_MAX = 60.0
#: Seconds without progress after which a pull is aborted.
PULL_SILENCE_S_MAX = 120.0
#: Seconds for which long work, such as a restore, repeats a query while the engine is overloaded or restarting.
AWAY_S_MAX = 60.0
#: Seconds between those repetitions.
_AWAY_PAUSE_S = 0.5
#: Docker's default for the failed health checks after which a container is unhealthy.
_HEALTH_RETRIES = 3
#: Idle connections to the engine that are kept.
IDLE_CLIENTS_MAX = 8
#: Characters of the output of a health check that are reported.
HEALTH_DETAIL_CHARS_MAX = 200
#: The engine's note about a check that it has ended. Newer engines append what the check had printed until then.
_CHECK_TIMEOUT = re.compile(r"Health check exceeded timeout \(\S{1,30}\)")
#: Seconds between the health checks of a container that names no interval.
HEALTH_INTERVAL_S = 30.0
#: Seconds after which a health check that names no timeout has failed.
_HEALTH_TIMEOUT_S = 30.0
#: Labels that name the run of a unit, and the step of it.
INVOCATION = "argosy.invocation"
STEP = "argosy.step"
#: The label with a container's address on the private network, which may be that of its pod.
ADDRESS = "argosy.address"
#: The label with the ports that a container's holder exposes for it, such as "80/tcp 53/udp".
EXPOSED = "argosy.exposed"
_OTHER_VERSION = re.compile(r"client version \S+ is too (old|new)")
#: From this version of the API on, only an endpoint has a MAC address.
_ENDPOINT_MAC_API = (1, 52)


class EngineUnavailable(ExpectedError):
    """The engine did not answer; whether it carried out the request is unknown."""


class Refused(ExpectedError):
    """The engine refused a request, with its reason."""

    def __init__(self, text: str, status: int) -> None:
        super().__init__(text)
        self.status = status


class Missing(Refused):
    """No such container or image."""


@dataclass(frozen=True, slots=True)
class _HealthCheck:
    """The health check of a container, with what it has from its image."""

    #: It is empty if there is no check, and may contain passwords.
    command: tuple[str, ...] = field(default=(), repr=False)
    timeout_s: float = _HEALTH_TIMEOUT_S
    start_period_s: float = 0.0
    #: Zero if none is set, or if the engine does not know that setting.
    start_interval_s: float = 0.0


@dataclass(frozen=True, slots=True)
class ContainerState:
    """The state of a container."""

    id: str
    name: str
    labels: dict[str, str]
    running: bool
    started: bool  # ever
    pid: int
    code: int
    oom: bool
    health: str
    health_detail: str
    stop_signal: str
    exposed: tuple[int, ...] = ()  # TCP ports, in ascending order
    check_due: float = 0.0  # while its health is "starting": when the next check begins, in seconds since 1970
    volumes: tuple[str, ...] = ()  # the paths of those that it or its image declares
    #: When the last health check ended, in seconds since 1970; zero while the health is "starting".
    checked_at: float = 0.0
    #: The seconds from the end of one health check to the start of the next.
    check_interval_s: float = 0.0
    #: It is unhealthy because it is or was paused, and not because its checks have failed.
    is_unhealthy_from_pause: bool = False
    host_name: str = ""
    #: When it was last started, in seconds since 1970.
    started_at: float = 0.0
    check: _HealthCheck = _HealthCheck()
    #: The file to which the engine appends its output. It is empty unless the log driver is ``json-file``.
    log_path: str = ""

    @property
    def is_from_engine(self) -> bool:
        """Whether the engine has reported this. The machine's own record has no name, health or volumes."""
        return bool(self.name)

    @property
    def address(self) -> str:
        """Its address on the private network; empty if it has none."""
        return self.labels.get(ADDRESS, "")

    @property
    def invocation(self) -> str:
        """The run of the unit."""
        return self.labels.get(INVOCATION, "")

    @property
    def step(self) -> str:
        """The step of the unit."""
        return self.labels.get(STEP, "")

    def end(self) -> Exit:
        """How it ended: the engine reports a signal n as the code 128 + n."""
        number = self.code - 128
        if number in signal.valid_signals():
            return Exit(signal=number, oom=self.oom)
        return Exit(self.code, oom=self.oom)


def _parse_state(found: dict[str, Any]) -> ContainerState:
    state = found["State"]
    config = found["Config"]
    health = state.get("Health") or {}
    results = health.get("Log") or []
    is_starting = health.get("Status") == "starting"
    if is_starting:  # A container that is started again still lists the checks of its last run.
        started_at = _timestamp(state["StartedAt"])
        results = [result for result in results if not 0 < _timestamp(result.get("End", "")) < started_at]
    output = str(results[-1].get("Output", "")) if results else ""
    # The engine waits for one interval after the start, and after the end of each check.
    waiting_since = _timestamp(results[-1].get("End", "") if results else state["StartedAt"])
    interval_s = _check_interval_s(config)
    labels = dict(config.get("Labels") or {})
    log_path = str(found.get("LogPath") or "")
    return ContainerState(
        id=found["Id"],
        name=found["Name"].lstrip("/"),
        labels=labels,
        running=bool(state["Running"]),
        started=not state["StartedAt"].startswith("0001-"),
        pid=int(state["Pid"]),
        code=int(state["ExitCode"]),
        oom=bool(state.get("OOMKilled")),
        health=str(health.get("Status", "")),
        health_detail=_health_detail(output),
        stop_signal=str(config.get("StopSignal") or ""),
        exposed=_tcp_ports({*(config.get("ExposedPorts") or ()), *labels.get(EXPOSED, "").split()}),
        check_due=waiting_since + interval_s if is_starting and waiting_since else 0.0,
        volumes=tuple(sorted(config.get("Volumes") or ())),
        checked_at=waiting_since if results and not is_starting else 0.0,
        check_interval_s=interval_s,
        is_unhealthy_from_pause=health.get("Status") == "unhealthy" and _was_paused(state, config),
        host_name=str(config.get("Hostname") or ""),
        started_at=_timestamp(state["StartedAt"]),
        check=_parse_check(config),
        log_path=log_path if log_path.endswith("-json.log") else "",
    )


def _health_detail(output: str) -> str:
    """Return the line that explains the result of a check. After a timeout, that is the engine's note about it."""
    timeout = _CHECK_TIMEOUT.match(output)
    return timeout[0] if timeout else last_line(output)[:HEALTH_DETAIL_CHARS_MAX]


def _parse_check(config: dict[str, Any]) -> _HealthCheck:
    check = config.get("Healthcheck") or {}
    kind, *words = check.get("Test") or ["NONE"]
    shell = config.get("Shell") or ["/bin/sh", "-c"]
    return _HealthCheck(
        command=tuple({"CMD": words, "CMD-SHELL": [*shell, *words]}.get(kind, ())),
        timeout_s=check.get("Timeout", 0) / 1e9 or _HEALTH_TIMEOUT_S,
        start_period_s=check.get("StartPeriod", 0) / 1e9,
        start_interval_s=check.get("StartInterval", 0) / 1e9,
    )


def _was_paused(state: dict[str, Any], config: dict[str, Any]) -> bool:
    """Tell a pause from failed checks, of which Docker needs several in a row to call a container unhealthy."""
    retries = (config.get("Healthcheck") or {}).get("Retries") or _HEALTH_RETRIES
    return bool(state.get("Paused") or state["Health"].get("FailingStreak", retries) < retries)


def _check_interval_s(config: dict[str, Any]) -> float:
    interval_ns = (config.get("Healthcheck") or {}).get("Interval")
    return float(interval_ns) / 1e9 if interval_ns else HEALTH_INTERVAL_S


def _timestamp(text: str) -> float:
    try:
        return datetime.fromisoformat(text).timestamp()
    except ValueError:
        return 0.0


def _tcp_ports(exposed: Iterable[str]) -> tuple[int, ...]:
    ports = (port.removesuffix("/tcp") for port in exposed)
    return tuple(sorted({int(port) for port in ports if port.isdecimal() and 0 < int(port) < 2**16}))


class Engine:
    """A pool of clients for the engine at ``base_url``.  Its methods block."""

    def __init__(self, base_url: str) -> None:
        self.base_url = base_url
        #: When any pull last made progress, in monotonic seconds.
        self.pulled_at = -math.inf
        self._was_reached = False
        self._settings: tuple[object, Settings] = (None, {})  # with the run of the engine that has them
        self._pulse = EnginePulse(base_url.removeprefix("unix://"))
        self._idle: list[Any] = []
        self._lock = threading.Lock()

    def call[T](self, seconds: float, work: Callable[[Any], T]) -> T:
        """Call ``work(client)`` with a deadline for each answer."""
        self._check_socket(seconds)
        self._was_reached = True
        client: Any = None
        try:
            with self._lock:
                client = self._idle.pop() if self._idle else None
            if client is None:
                client = docker_api.APIClient(base_url=self.base_url, version="auto", timeout=seconds)
            client.timeout = seconds
            out = work(client)
        except docker_api.APIError as error:
            self._release(client)
            if _OTHER_VERSION.match(str(error.explanation)):  # the engine was replaced; new clients negotiate again
                self.close()
                raise self._unavailable(error) from error
            raise _refusal(error) from error
        except (docker_api.DockerException, *docker_api.BROKEN) as error:
            if client is not None:
                client.close()
            raise self._unavailable(error) from error
        self._release(client)
        return out

    def patiently[T](self, query: Callable[[], T]) -> T:
        """Repeat a query that gets no answer for up to ``AWAY_S_MAX``, unless there has never been an engine."""
        deadline = time.monotonic() + AWAY_S_MAX
        while True:
            try:
                return query()
            except EngineUnavailable:
                if not self._was_reached or time.monotonic() >= deadline:
                    raise
            time.sleep(_AWAY_PAUSE_S)

    def _unavailable(self, error: Exception) -> EngineUnavailable:
        return EngineUnavailable(f"the engine at {self.base_url} does not answer: {error}")

    def _check_socket(self, seconds: float) -> None:
        """Fail early if the engine is not running: the library would wrap the error and leak a socket."""
        if not self.base_url.startswith("unix://"):
            return
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
                probe.settimeout(seconds)
                probe.connect(self.base_url.removeprefix("unix://"))
        except OSError as error:
            raise self._unavailable(error) from error

    def _release(self, client: Any) -> None:
        with self._lock:
            if client is not None and len(self._idle) < IDLE_CLIENTS_MAX:
                self._idle.append(client)
                return
        if client is not None:
            client.close()

    def close(self) -> None:
        """Close idle connections."""
        with self._lock:
            idle = self._idle
            self._idle = []
        for client in idle:
            client.close()

    def _query[T](self, query: Callable[[Any], T]) -> T:
        """Treat a server error as no answer: it says nothing about the container."""
        try:
            return self.call(QUERY_S_MAX, query)
        except Refused as error:
            if error.status >= 500:
                raise EngineUnavailable(str(error)) from None
            raise

    def version(self) -> str:
        """Return the version of the engine, if both it and its containerd answer now."""
        if not self.base_url.startswith("unix://"):
            return self._query(lambda client: str(client.version()["Version"]))
        containerd = str(self._settings[1].get("containerd") or "")
        return self._pulse.version(containerd, self._ask_version)

    def _ask_version(self, seconds: float) -> str:
        return str(self._get_locally("/version", "Version", seconds)["Version"])

    def info(self) -> dict[str, Any]:
        """What ``docker info`` shows of a local engine."""
        return self._get_locally("/info", "ServerVersion")

    def settings(self) -> Settings:
        """The settings of a local engine, which are read again after each of its restarts.  A remote one has none."""
        if not self.base_url.startswith("unix://"):
            return {}
        path = self.base_url.removeprefix("unix://")
        run = engine_run(path)
        if run != self._settings[0]:
            self._settings = (run, read_settings(path, self.info()))
        return self._settings[1]

    def _get_locally(self, path: str, required_key: str, seconds: float = ENGINE_HUNG_S) -> dict[str, Any]:
        """Ask a local engine without the library, which takes long to load."""
        connection = UnixConnection(self.base_url.removeprefix("unix://"), seconds)
        try:
            connection.request("GET", path)
            answer: dict[str, Any] = json.loads(connection.getresponse().read())
            if required_key not in answer:
                raise LookupError(required_key)
            return answer
        except (OSError, HTTPException, ValueError, LookupError, TypeError) as error:
            raise self._unavailable(error) from error
        finally:
            connection.close()

    def inspect(self, container: str) -> ContainerState:
        """The state of a container, by id or name."""
        return self._query(lambda client: _parse_state(client.inspect_container(container)))

    def labelled(self, labels: dict[str, str], without: Collection[str] = ()) -> list[ContainerState]:
        """All containers with these labels, including those that ended, but not those whose ids are in ``without``."""
        wanted = [f"{key}={value}" for key, value in labels.items()]
        listed = self._query(lambda c: c.containers(all=True, filters={"label": wanted}))
        out = []
        for entry in listed:
            if entry["Id"] in without:
                continue
            try:
                out.append(self.inspect(entry["Id"]))
            except Missing:
                continue
        return out

    def create(self, body: dict[str, Any], name: str, platform: str = "") -> str:
        """Create a container; returns its id."""

        def work(client: Any) -> str:
            config = dict(body)
            if "MacAddress" in config and tuple(map(int, client.api_version.split("."))) >= _ENDPOINT_MAC_API:
                del config["MacAddress"]
            return str(client.create_container_from_config(config, name, platform)["Id"])

        return self.call(CHANGE_S_MAX, work)

    def start(self, container: str) -> None:
        """Start a container."""
        self._pulse.doubt()
        self.call(CHANGE_S_MAX, lambda client: client.start(container))

    def stop(self, container: str) -> None:
        """Kill a container if it is running, and wait for its end."""
        self.call(CHANGE_S_MAX, lambda client: client.stop(container, timeout=0))

    def await_exit(self, container: str, pid: int) -> None:
        """Wait until the engine has noticed that ``pid`` has exited, for as long as it may take to send a signal."""
        if self.inspect(container).pid == pid:  # After `docker restart`, the wait would be for the next process.
            self.call(SIGNAL_S_MAX, lambda client: client.wait(container, timeout=SIGNAL_S_MAX))

    def rename(self, container: str, name: str) -> None:
        """Give a container another name."""
        self.call(CHANGE_S_MAX, lambda client: client.rename(container, name))

    def kill(self, container: str, number: int | str) -> None:
        """Send a signal to a container."""
        self._pulse.doubt()
        self.call(SIGNAL_S_MAX, lambda client: client.kill(container, number))

    def limit_processes(self, container: str, count: int) -> None:
        """Change the maximum number of processes in a container.  Those that it has keep running."""

        def work(client: Any) -> None:
            url = client._url("/containers/{0}/update", container)  # the library's method lacks this setting
            if warnings := client._result(client._post_json(url, data={"PidsLimit": count}), True).get("Warnings"):
                raise Refused("; ".join(warnings), 0)

        self.call(CHANGE_S_MAX, work)

    def remove(self, container: str, force: bool, keeps_volumes: bool = False) -> None:
        """Remove a container and, by default, its anonymous volumes; one that does not exist is no error."""
        try:
            self.call(CHANGE_S_MAX, lambda client: client.remove_container(container, v=not keeps_volumes, force=force))
        except Missing:
            return
        except Refused as error:
            if error.status != 409 or "in progress" not in str(error):
                raise

    def run_inside(
        self, container: str, argv: list[str], environment: dict[str, str], seconds: float, options: Execute = Execute()
    ) -> tuple[bytes, int]:
        """Run a command inside a running container; returns its output and exit status."""

        def work(client: Any) -> tuple[bytes, int]:
            given = {"user": options.user, "workdir": options.workdir or None, "privileged": options.is_privileged}
            created = client.exec_create(container, argv, environment=environment, **given)["Id"]
            output = client.exec_start(created)
            return output, int(client.exec_inspect(created)["ExitCode"] or 0)

        return self.call(seconds, work)

    def enter(
        self, container: str, argv: list[str], environment: dict[str, str], tty: bool, options: Execute = Execute()
    ) -> tuple[str, Any]:
        """Run a command inside a running container; returns its id and its stream, unless it is detached."""

        def work(client: Any) -> tuple[str, Any]:
            given = {"user": options.user, "workdir": options.workdir or None, "privileged": options.is_privileged}
            given |= dict.fromkeys(("stdin", "stdout", "stderr"), not options.is_detached)
            created = client.exec_create(container, argv, tty=tty, environment=environment, **given)["Id"]
            if options.is_detached:
                client.exec_start(created, detach=True)
                return created, None
            return created, client.exec_start(created, tty=tty, socket=True)

        return self.call(QUERY_S_MAX, work)

    def entered(self, command: str) -> tuple[bool, int, int]:
        """(whether it runs, process id, exit status) of a command inside a container."""
        seen = self._query(lambda client: client.exec_inspect(command))
        return bool(seen["Running"]), int(seen["Pid"]), int(seen["ExitCode"] or 0)

    def resize(self, command: str, rows: int, columns: int) -> None:
        """Change the size of the terminal of a command inside a container."""
        try:
            self.call(QUERY_S_MAX, lambda client: client.exec_resize(command, rows, columns))
        except EngineUnavailable, Refused:
            pass  # the command may have ended

    def volume(self, name: str, create: bool) -> str:
        """The path of a named volume on this machine; ``create``: create it if it does not exist."""
        if create:
            self.call(CHANGE_S_MAX, lambda client: client.create_volume(name))
        return str(self._query(lambda client: client.inspect_volume(name))["Mountpoint"])

    def network_files(self, container: str) -> tuple[str, str]:
        """The paths on this machine of a running container's /etc/hosts, and of an /etc/resolv.conf that it mounts."""
        found = self._query(lambda client: client.inspect_container(container))
        mounted = {mount["Destination"]: mount.get("Source", "") for mount in found["Mounts"]}
        return found["HostsPath"], mounted.get("/etc/resolv.conf", "")

    def user_and_mounts(self, container: str) -> tuple[str, dict[str, str]]:
        """The user of a container, which may be its image's, and the path on this machine of each mount point."""
        found = self._query(lambda client: client.inspect_container(container))
        return found["Config"].get("User", ""), {m["Destination"]: m.get("Source", "") for m in found["Mounts"]}

    def archive(self, container: str, path: str, limit: int) -> bytes:
        """The first ``limit`` bytes of a tar archive of a path in a container; none if it does not exist."""

        def work(client: Any) -> bytes:
            url = f"{client.base_url}/v{client.api_version}/containers/{container}/archive"
            headers = {"Accept-Encoding": "identity"}
            with client.get(url, params={"path": path}, headers=headers, stream=True, timeout=CHANGE_S_MAX) as response:
                if response.status_code not in (200, 404):
                    raise Refused(f"{path} in the image cannot be read: {response.text.strip()}", response.status_code)
                return bytes(response.raw.read(limit)) if response.ok else b""

        return self.call(CHANGE_S_MAX, work)

    def has_image(self, image: str) -> bool:
        """Whether an image is on this machine."""
        return self.image_size(image) is not None

    def image_size(self, image: str) -> int | None:
        """The bytes of an image, or None if it is not on this machine."""
        try:
            found = self.call(QUERY_S_MAX, lambda client: client.inspect_image(image))
        except Missing:
            return None
        return int(found.get("Size") or 0)

    def pull(
        self,
        image: str,
        login: dict[str, str] | None,
        begun: Callable[[Any], None],
        platform: str = "",
        on_line: Callable[[dict[str, object]], None] = lambda _: None,
    ) -> None:
        """Pull an image; closing the stream that ``begun`` gets cancels that.

        The engine reports progress line by line, which ``on_line`` gets, and an error as one of the lines.
        """
        has_tag = "@" in image or ":" in image.rsplit("/", 1)[-1]
        wanted = {"fromImage": image if has_tag else f"{image}:latest"} | ({"platform": platform} if platform else {})

        def work(client: Any) -> None:
            headers = {"X-Registry-Auth": encode_header(login).decode()} if login else {}
            url = f"{client.base_url}/v{client.api_version}/images/create"
            response = client.post(url, params=wanted, headers=headers, stream=True, timeout=PULL_SILENCE_S_MAX)
            begun(CancellableStream(iter(()), response))
            try:
                if response.status_code >= 400:
                    raise Refused(str(response.json().get("message", response.reason)), response.status_code)
                reported: dict[str, bytes] = {}  # by layer; an engine may repeat the line of one that is stuck
                for line in response.iter_lines():
                    progress = json.loads(line) if line else {}
                    # version 1.48 of the API deprecates the second key
                    if error := (progress.get("errorDetail") or {}).get("message") or progress.get("error"):
                        raise Refused(str(error), 0)
                    if reported.get(layer := progress.get("id", "")) != line:
                        reported[layer] = line
                        self.pulled_at = time.monotonic()
                        on_line(progress)
            finally:
                response.close()

        self.call(QUERY_S_MAX, work)


def interrupt_stream(stream: Any) -> None:
    """Close a stream that another thread may be reading."""
    try:
        stream.close()
    except OSError, AttributeError:
        pass


def close_stream(stream: Any) -> None:
    """Close a stream and its connection, by the thread that reads it."""
    interrupt_stream(stream)
    stream._response.close()


def _refusal(error: Any) -> Exception:
    status = error.status_code or 0
    text = str(error.explanation or error)
    if status == 503:
        return EngineUnavailable(text)
    return Missing(text, status) if status == 404 else Refused(text, status)
