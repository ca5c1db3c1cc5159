"""Work through kube-apiserver, on three members of the executable ``etcd`` and on three of etcd 3.5, all with TLS."""

from __future__ import annotations

import re
import secrets
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from itertools import count, pairwise
from typing import NamedTuple

from tests import real_etcd
from tests.conformance.environment import etcd_under_test
from tests.real import namespaces
from tests.real.histories.threads import Threads
from tests.real.kubernetes.apiserver import ApiServer, Client, install, pod_template
from tests.real.members import Members, running_machines

from ..lab import Lab, MissingError, in_turns, median
from ..table import Row
from ..traffic.sites import rate_row

PEER = "etcd 3.5"
#: Of etcd's rates, and of its pause.
CREATE_GOAL, LIST_GOAL, PAUSE_GOAL = 1.0, 1.5, 0.2
#: Clients that create objects as fast as they can, and those that write beside other work.
CREATORS, WRITERS = 32, 8
#: Seconds between two requests of a writer.
WRITER_REST_S = 0.02
#: Objects in a page, as kubectl asks for them.
PAGE = 500
#: Writes before a leader is killed, and after that.
WRITES_AROUND_KILL = 200
#: The sizes follow those of the large store: 5,000 and 50,000 objects in a full run, and a tenth in a quick one.
_KEYS_PER_CREATED, _KEYS_PER_LISTED = 200, 20
_CONTINUE = re.compile(rb'"continue":"([^"]+)"')


class System(NamedTuple):
    members: Members
    server: ApiServer


@contextmanager
def _systems(lab: Lab) -> Iterator[dict[str, System]]:
    """ConfigMaps have no watch cache, so their lists are read from the store."""
    if missing := namespaces.missing():
        raise MissingError(missing)
    if shutil.which("micromamba") is None:
        raise MissingError("needs micromamba, which installs kube-apiserver from conda-forge")
    install()
    lab.say("starting two clusters, each with a kube-apiserver")
    folder = lab.folder / f"kubernetes-{secrets.token_hex(2)}"
    folder.mkdir()
    programs = {"argosy": etcd_under_test(), PEER: real_etcd.program("etcd")}
    with ExitStack() as stack:
        machines = stack.enter_context(running_machines(folder))
        stack.enter_context(machines.entered())
        systems = {}
        for number, (name, program) in enumerate(programs.items()):
            members = Members(machines, f"store-{number}", [program], port=2379 + 1000 * number)
            stack.enter_context(members.running())
            server = ApiServer.on(members, 6443 + number)
            stack.enter_context(server.running("--watch-cache-sizes=configmaps#0"))
            systems[name] = System(members, server)
        yield systems


def _new_namespace(server: ApiServer) -> str:
    with closing(Client(server)) as client:
        return client.namespace(f"bench-{secrets.token_hex(4)}")


def _create(server: ApiServer, path: str, objects: list[dict[str, object]]) -> float:
    """Objects a second."""

    def create(first: int) -> None:
        with closing(Client(server)) as client:
            for document in objects[first::CREATORS]:
                answer = client.request("POST", path, document)
                assert answer.status == 201, answer.text

    begun = time.perf_counter()
    with ThreadPoolExecutor(CREATORS) as pool:
        list(pool.map(create, range(CREATORS)))
    return len(objects) / (time.perf_counter() - begun)


def _config_map(name: str) -> dict[str, object]:
    return {"metadata": {"name": name}, "data": {"setting": "x" * 256}}


class _Writer:
    """Creates ConfigMaps one after another, and notes when each is acknowledged."""

    def __init__(self, server: ApiServer, path: str, acknowledged: list[float]) -> None:
        self._client = Client(server)
        self._path = path
        self._acknowledged = acknowledged
        tag = secrets.token_hex(4)
        self._names = (f"{tag}-{number}" for number in count())

    def step(self) -> None:
        if self._client.request("POST", self._path, _config_map(next(self._names))).status == 201:
            self._acknowledged.append(time.perf_counter())

    def close(self) -> None:
        self._client.close()


class _Writers:
    """Clients that write in a namespace of their own."""

    def __init__(self, server: ApiServer) -> None:
        self.acknowledged: list[float] = []
        path = f"{_new_namespace(server)}/configmaps"
        self._writers = [_Writer(server, path, self.acknowledged) for _ in range(WRITERS)]
        self._threads = Threads()

    @contextmanager
    def running(self) -> Iterator[_Writers]:
        with self._threads.running(self._writers, WRITER_REST_S):
            self.await_writes(WRITERS)
            yield self

    def await_writes(self, more: int) -> None:
        goal = len(self.acknowledged) + more
        self._threads.wait_until(f"{more} more writes", lambda: len(self.acknowledged) >= goal)


def creating(lab: Lab) -> list[Row]:
    """Objects are created through kube-apiserver."""
    systems, objects = lab.shared(_systems), lab.effort.stored // _KEYS_PER_CREATED
    documents = [pod_template(f"object-{number}", "bench") for number in range(objects)]

    def measure(name: str) -> float:
        server = systems[name].server
        return _create(server, f"{_new_namespace(server)}/podtemplates", documents)

    rates = in_turns(lab.effort.few, systems, measure)
    return [rate_row(f"kube-apiserver: create {objects:,} objects, c={CREATORS}", rates, PEER, CREATE_GOAL)]


def _list(server: ApiServer, path: str, objects: int) -> float:
    """Objects a second."""
    with closing(Client(server)) as client:
        begun, listed, query = time.perf_counter(), 0, ""
        while True:
            response = client.send("GET", f"{path}?limit={PAGE}{query}")
            page = response.read()
            assert response.status == 200, page[:300]
            listed += page.count(b'"uid":')  # parsing the page would cost more than serving it
            if (token := _CONTINUE.search(page, 0, 1000)) is None:
                break
            query = f"&continue={token[1].decode()}"
    assert listed == objects, f"{listed} of {objects} objects were listed"
    return objects / (time.perf_counter() - begun)


def listing(lab: Lab) -> list[Row]:
    """Objects are listed in pages through kube-apiserver, while others write."""
    systems, objects = lab.shared(_systems), lab.effort.stored // _KEYS_PER_LISTED
    paths = {name: f"{_new_namespace(system.server)}/configmaps" for name, system in systems.items()}
    for name, system in systems.items():
        lab.say(f"creating {objects:,} objects in {name}")
        _create(system.server, paths[name], [_config_map(f"object-{number}") for number in range(objects)])

    def measure(name: str) -> float:
        with _Writers(systems[name].server).running():
            return _list(systems[name].server, paths[name], objects)

    rates = in_turns(lab.effort.few, systems, measure)
    return [rate_row(f"kube-apiserver: list {objects:,} objects in pages, beside writes", rates, PEER, LIST_GOAL)]


def _pause(system: System) -> float:
    """The longest time without an acknowledged write."""
    leader = system.members.leader()
    with _Writers(system.server).running() as writers:
        writers.await_writes(WRITES_AROUND_KILL)
        system.members.kill(leader)
        writers.await_writes(WRITES_AROUND_KILL)
    system.members.start(leader)
    system.members.leader()
    return max(later - earlier for earlier, later in pairwise(sorted(writers.acknowledged)))


def failover(lab: Lab) -> list[Row]:
    """SIGKILL to the leader under a kube-apiserver that is being written to."""
    systems = lab.shared(_systems)
    pauses = in_turns(lab.effort.kills, systems, lambda name: _pause(systems[name]))
    ratio = median(pauses["argosy"]) / median(pauses[PEER])
    ours, theirs = (f"{median(seconds):.2f} s (max {max(seconds):.2f})" for seconds in pauses.values())
    work = "kube-apiserver: leader SIGKILL -> longest pause of writes"
    cells = (ours, f"{PEER} {theirs}", f"{ratio:.2f}x", f"<= {PAUSE_GOAL:g}x")
    return [Row(work, *cells, ratio <= PAUSE_GOAL, data={"seconds": pauses})]
