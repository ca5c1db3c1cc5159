"""The example application of the demos: two load balancers in front of six API servers."""

from __future__ import annotations

import sys
import time
from pathlib import Path

from actors.operator.arguments import UnitFile
from actors.operator.verbs import unit as unit_verbs

from .. import examples
from ..session import ClientSession
from . import engine as containers
from .stage import STEP_S, DemoFailed, Stage

APIS = [f"api@{n}" for n in range(1, 7)]
LBS = ["lb@1", "lb@2"]
#: How a character is written between double quotes in a unit file.
_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "%": "%%"})


def example_folder() -> Path:
    """The folder of the example's unit files."""
    found = examples.folder() / "picture"
    if not found.is_dir():
        raise DemoFailed(f"{found} is missing from this installation; install Argosy again")
    return found


def example_file(name: str) -> UnitFile:
    """A unit file as an installer would submit it: with its own paths in place."""
    here = example_folder()
    substitutions = {
        "@PICTURE@": str(here),
        "@IMAGE@": containers.IMAGE,
        "@PYTHON@": sys.executable,
        "@PATH@": f"{_programs()}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    }
    content = (here / name).read_text()
    for placeholder, value in substitutions.items():
        content = content.replace(placeholder, value.translate(_ESCAPES))
    return UnitFile(Path(name).name, content, str(here / name))


def submit(stage: Stage, session: ClientSession, in_containers: bool = False) -> None:
    """Submit and start the API servers and the load balancers."""
    form = "containers/{}@.container" if in_containers else "{}@.service"
    files = [example_file(form.format(name)) for name in ("api", "lb")]
    session.call(unit_verbs.SUBMIT(files=files, replace=True))
    begun = time.monotonic()
    session.call(unit_verbs.START(units=APIS, within=STEP_S), STEP_S + 10)
    session.call(unit_verbs.START(units=LBS, within=STEP_S), STEP_S + 10)
    rows = session.call(unit_verbs.LIST())
    stage.say(f"8 units run and are healthy after {time.monotonic() - begun:.1f} s")
    for machine in sorted({row["machine"] for row in rows}):
        names = ", ".join(r["unit"].removesuffix(".service") for r in rows if r["machine"] == machine)
        stage.say(f"  {machine}: {names}")
    homes = {row["machine"] for row in rows if row["unit"].startswith("lb@")}
    if len(homes) != len(LBS):
        raise DemoFailed("both load balancers are on one machine")


def _programs() -> Path:
    """The folder with the program ``argosy``; outside a virtual environment, it need not be Python's."""
    started = Path(sys.argv[0]).absolute()
    return started.parent if started.name == "argosy" else Path(sys.executable).parent


def lb_ports(session: ClientSession) -> list[int]:
    """Where the load balancers answer."""
    return [
        row["ports"]["http"]
        for row in session.call(unit_verbs.LIST())
        if row["unit"].startswith("lb@") and row["ports"]
    ]
