"""What keeps a clone and the rest of the cluster apart, judged by parsed unit files.  Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress

from ...files.records import owner_of
from ...ingress.haproxy.sign_on import login_service
from ...unitfile import parser
from ...unitfile.container import seal
from ...unitfile.container.section import ContainerSpec
from ...unitfile.ingress import routes
from ...unitfile.spec import UnitSpec
from ...unitfile.volumes import mounted_volumes
from ..confinement import named_resources, variants
from ..project import scoped
from .branch_routes import bypass, is_granted


def runnable(unit: str, text: str, started: Iterable[str] = ()) -> Iterator[UnitSpec]:
    """The services that stand for a stored file.  A name with which it cannot be parsed cannot run either."""
    if unit.endswith(".service"):
        for name in dict.fromkeys([*variants(unit, text), unit.replace("@.", "@1."), *started]):
            with suppress(ValueError):
                yield parser.load_shared(name, text)


def obstacle(spec: UnitSpec) -> str:
    """Why no rewriting can seal a service; empty if it can be sealed."""
    if spec.container is None:
        return "it runs on the machine itself, not in a container"
    if any(spec.directories.values()):
        return "it uses a directory of its machine, such as StateDirectory="
    found = [*seal.breaches(spec.container), *seal.breaches_of_unit(spec)]
    return next((reason for key, reason in found if key not in ("PublishPort", "Route")), "")


def problem_inside(clone: str, spec: UnitSpec, is_own: Callable[[str], bool], granted: Collection[str] = ()) -> str:
    """Why a unit must not run in a clone; empty if it may.

    ``is_own`` tells the clone's units by their names.  ``granted`` has the recorded routes of a preview.
    """
    if (found := obstacle(spec)) or spec.container is None:
        return found
    inner = spec.container
    needed = {
        "Sealed=yes": inner.is_sealed,
        f"Application={clone}": spec.application == clone,
        "Priority=0": not spec.priority,
    }
    recorded = list(map(routes.parse, granted))
    forbidden = {
        "a route that is not the preview's": not all(is_granted(route, recorded) for route in spec.routes),
        "Port= beside a route without port=": spec.ports and not all(route.port for route in spec.routes),
        "strip-prefix beside a more protected path": bypass(spec.routes, recorded),
        "Announce=": spec.announce,
        "Keys=": spec.keys,
        "HealthCheck=": spec.health,
        "SharedVolumes=": spec.shared_volumes,
        "a fixed port": any(number for _, number in spec.ports),
    }
    units = [*(one for named in spec.related.values() for one in named), *spec.aliases]
    units += [*spec.machine_of, *spec.conflicts, *spec.replaces]
    problems = [
        *(f"it lacks {key}" for key, is_given in needed.items() if not is_given),
        *(f"it has {key}" for key, is_given in forbidden.items() if is_given),
        *(
            f"{what} does not belong to the clone"
            for what, name in _resources(spec)
            if not name.startswith(scoped(clone, ""))
        ),
        *(f"the unit {unit} does not belong to the clone" for unit in units if not is_own(unit)),
    ]
    return next(iter(problems), "")


def used_from_outside(clone: str, spec: UnitSpec) -> str:
    """What a unit that does not belong to a clone would have of it; empty if nothing."""
    if spec.application == clone:
        return f"Application={clone}"
    for auth in (route.options.auth for route in spec.routes):
        if auth is not None and login_service(auth).endswith(f".{clone}"):
            return f"the login service {auth.host}"
    return next((what for what, name in _resources(spec) if name.startswith(scoped(clone, ""))), "")


def foreign_data(application: str, spec: UnitSpec) -> Iterator[str]:
    """The volumes, secrets and files of a unit that the operators of its application are not certain to read."""
    own = scoped(application, "")
    yield from (f"the volume {name}" for name in mounted_volumes(spec) if not name.startswith(own))
    yield from (f"the secret {name}" for name in secrets_of(spec) if not name.startswith(own))
    yield from (f"the file {name}" for name, version in spec.file_versions.items() if owner_of(version) != application)


def secrets_of(spec: UnitSpec) -> list[str]:
    """The stored names of a unit's secrets, with their versions."""
    return [*parser.used_secrets(spec), *spec.secret_versions.values()]


def _resources(spec: UnitSpec) -> Iterator[tuple[str, str]]:
    """The named things that a unit uses: each in words, and by a name that begins with its owner's."""
    for kind, name in named_resources(spec, spec.container or ContainerSpec()):
        if name and not name.startswith("/"):  # the seal decides about paths
            yield kind.format(name), name
    yield from (
        (f"the file {name}", scoped(owner_of(version), ""))
        for name, version in spec.file_versions.items()
        if "." not in owner_of(version) or spec.application
    )
