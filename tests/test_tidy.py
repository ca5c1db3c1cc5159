"""Rules of the code base that can be checked: which package imports which, and which calls are allowed where."""

from __future__ import annotations

import ast
import re
from collections import Counter
from collections.abc import Iterator
from functools import cache
from importlib import metadata
from pathlib import Path

import pytest

#: On one worker, which reads the files once.
pytestmark = pytest.mark.xdist_group("tidy")
ROOT = Path(__file__).resolve().parent.parent
PACKAGES = ("metrics", "kernel", "transport", "argosy_core", "actors", "argosy")
_FRAMEWORK = {"metrics", "kernel", "transport"}
_BELOW_ARGOSY = {*_FRAMEWORK, "argosy_core.store", "argosy_core.rules", "actors"}
#: Each layer may import the layers listed for it; see docs/internals/architecture.md.
LAYERS: dict[str, set[str]] = {
    "metrics": set(),
    "kernel": {"metrics"},
    "transport": {"kernel", "metrics"},
    "argosy_core.store": {"kernel"},
    "argosy_core.rules": {"kernel"},
    "actors": _BELOW_ARGOSY,
    "argosy.packages": set(),
    "argosy.drivers": {"argosy.packages", "argosy_core.rules", "kernel", "metrics"},
    "argosy.control": {*_BELOW_ARGOSY, "argosy.drivers"},
    "argosy.gateway": {*_BELOW_ARGOSY, "argosy.drivers", "argosy.control"},
    "argosy.host": {*_BELOW_ARGOSY, "argosy.drivers", "argosy.control", "argosy.gateway"},
    "argosy.cli": {
        *_BELOW_ARGOSY,
        "argosy.packages",
        "argosy.drivers",
        "argosy.control",
        "argosy.gateway",
        "argosy.host",
    },
    # The public API and the entry points.
    "argosy": {"argosy.packages", "argosy.cli", "argosy.drivers", "actors", "transport", "kernel"},
}
#: What actors say to each other.  All of ``actors/`` may import these modules, which import only each other.
PROTOCOL = re.compile(
    r"actors\.((?!agent)\w+\.messages|blobs\.pieces|operator\.(command|arguments|verb|verbs\.[\w.]+))"
)
#: The folders and modules of ``actors/``, from the bottom.  Each may import those before it.
FLOORS = """
    protocol ports pace unit_keys volume_pauses backups.listings
    replica raft_peer store_client
    record_index stored_geography stored_units stored_verdicts stored_versions fleet_indexes
    secret_keys backups.repositories notify_urls lock_manager events blobs volume_steps volume_worker agent images local
    backups.errors leader network ingress storage standby
    unit unit_manager machine figures update
""".split()
#: The same for ``argosy/control/``.  Empty lines set its larger groups apart.
CONTROL_FLOORS = """
    first_versions seen unknown_arguments access refusals audit fleet_mirror clone_guard call hold

    fleet_view locations conditions deploying reboot_deadlines marked_units route_index secret_users service_counts
    named_identity misplaced accepted_advice start_order state completion unit_index

    troubles rights output_rights route_rights app_rights write_rights

    changes

    handlers.names handlers.kv handlers.security handlers.system handlers.image handlers.blobs handlers.traffic
    handlers.unit handlers.deployment handlers.volume handlers.machine handlers.app

    handlers.backup handlers.clones handlers.retirement handlers.monitoring handlers.settings

    table control agent_control

    rehearsals
""".split()
#: The same for the folders of ``argosy_core/rules/``.
RULES_FLOORS = """
    records unitfile images network cluster ingress storage reach steering volumes container deploy updates figures
    scheduling monitoring files apps backups standby troubles retirement notify events settings rebuild compose
""".split()
#: The same for ``actors/leader/``.
LEADER_FLOORS = """
    leader_actor indexed ingress_polls scheduling deployment images volumes jobs updates cluster monitoring clones
""".split()
CORE = """
    actors.raft_peer actors.lock_manager actors.machine actors.unit_manager actors.leader.scheduling.scheduler
""".split()
#: The modules of backups, clones and machine updates.
OPTIONAL = re.compile(r".*\.(backups?|rebuild|clones?|rehearsals|updates?|_?previews?)([._].*)?")
#: Those that the core may import all the same; see docs/decisions/code.md#the-core-knows-no-optional-feature.
KNOWN_TO_CORE = {
    "actors.unit.hooks.backup",
    "argosy_core.rules.apps.rehearsals.records",
    "argosy_core.rules.backups.port",
    "argosy_core.rules.records.updates",
    "argosy_core.rules.updates.distribution",
    "kernel.ports.backups",
}
OUTSIDE = {"time", "random", "socket", "os", "threading", "asyncio", "subprocess", "secrets", "uuid"}
#: The code that runs in actors, and also in the simulator.
ACTORS = (
    "actors",
    "argosy/control",
    "argosy/host/host_actors.py",
    "argosy/host/store_actors.py",
    "argosy/host/stand_in",
)
#: What has no clock, no socket and no random source; time comes through ports.
PURE = ("argosy_core", *ACTORS)
#: Modules of ``kernel`` that are the real implementation of a port.
ADAPTERS = {
    "kernel/util/atomic_file.py",
    "kernel/dispatch.py",
    "kernel/future.py",
    "kernel/inbox.py",
    "kernel/util/mutex.py",
    "kernel/registry.py",
    "kernel/current.py",
    "kernel/sim.py",
    "kernel/util/unix_http.py",
}
PURE_KERNEL = {
    *(f"kernel.ports.{name}" for name in "backups boot_record findings replicated slot_contents warm_copies".split()),
    *(f"kernel.util.{name}" for name in "backoff cbor documents escapes host_port one_line text".split()),
    "kernel.errors",
}
#: The names of variables and functions that are booleans by convention.
CONDITION_NAME = re.compile(r"_?(is|has|can|may|must|no|with)_\w+|bool|any|all|isinstance|startswith|endswith")
FOLDER_FILES_MAX = 40
LINES_MAX = 1000
FUNCTION_LINES_MAX = 90
TEST_LINES_MAX = 800


@cache
def modules(place: str) -> list[tuple[Path, ast.Module]]:
    """Return the modules of a package, a folder or a file."""
    paths = [ROOT / place] if place.endswith(".py") else sorted((ROOT / place).rglob("*.py"))
    assert paths, place
    return [(path, _parsed(path)) for path in paths]


@cache
def _parsed(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


@cache
def nodes(tree: ast.Module) -> list[ast.AST]:
    return list(ast.walk(tree))


def imported(tree: ast.Module) -> Iterator[str]:
    for node in nodes(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name.split(".")[0] for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.level == 0 and node.module:
            yield node.module.split(".")[0]


def layer_of(module: str) -> str:
    """Return the innermost layer that a module belongs to, or an empty string."""
    return max((layer for layer in LAYERS if f"{module}.".startswith(f"{layer}.")), key=len, default="")


@pytest.mark.parametrize("package", sorted(PACKAGES))
def test_imports_go_one_way(package: str) -> None:
    files = files_by_name([source for name in PACKAGES for source in modules(name)])
    for name, (path, tree) in files_by_name(modules(package)).items():
        layer = layer_of(name)
        used = {layer_of(module) for module in imports_of(path, tree) if module in files} | {"tests"} & set(
            imported(tree)
        )
        assert used - {layer} <= LAYERS[layer], f"{name} imports {used - {layer} - LAYERS[layer]}"


def test_a_folder_can_be_taken_in_at_a_glance() -> None:
    """Split a larger one by subject."""
    files = Counter(path.parent for place in (*PACKAGES, "tests", "bench") for path in (ROOT / place).rglob("*.py"))
    assert {folder: count for folder, count in files.items() if count > FOLDER_FILES_MAX} == {}


def imported_modules(path: Path, tree: ast.Module) -> Iterator[str]:
    """The modules that a file may import, by full name, whenever that happens."""
    parent = path.relative_to(ROOT).with_suffix("").parts[:-1]
    for node in nodes(tree):
        if isinstance(node, ast.ImportFrom):
            base = (".".join(parent[: len(parent) - node.level + 1]),) if node.level else ()
            module = ".".join((*base, *filter(None, [node.module])))
            yield module
            yield from (f"{module}.{alias.name}" for alias in node.names)
        elif isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)


def floor_of(module: str, package: str, floors: list[str]) -> int:
    """The position of a module, or of the folder that it is in, among the floors of a package."""
    name = "protocol" if PROTOCOL.fullmatch(module) else module.removeprefix(f"{package}.")
    found = [number for number, floor in enumerate(floors) if f"{name}.".startswith(f"{floor}.")]
    assert found, f"{module} is on no floor of {package}; add it above all that it imports"
    return found[0]


def files_by_name(sources):
    """Leave out the files that have only a docstring, like most ``__init__.py``."""
    return {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): (path, tree)
        for path, tree in sources
        if tree.body[1:]
    }


@cache
def imports_of(path, tree):
    return list(imported_modules(path, tree))


def reached(names, files, followed):
    """Return the files that some modules import, directly or through the ``followed`` ones, each with its importer."""
    importers = dict.fromkeys(names, "")
    pending = list(names)
    while pending:
        name = pending.pop()
        for used in imports_of(*files[name]):
            if used in files and used not in importers:
                importers[used] = name
                pending += [used] if used in followed else []
    return importers


def upward_imports(package: str, floors: list[str], sources: list[tuple[Path, ast.Module]]) -> list[str]:
    """Describe each import by which a module of a package takes something from a higher floor."""
    files = {name: file for name, file in files_by_name(sources).items() if name.startswith(f"{package}.")}
    floor = {name: floor_of(name, package, floors) for name in files}
    return [
        f"{name} imports {used}"
        for name, file in files.items()
        for used in imported_modules(*file)
        if floor.get(used, 0) > floor[name]
    ]


@pytest.mark.parametrize(
    ("package", "floors"),
    [("actors", FLOORS), ("argosy.control", CONTROL_FLOORS), ("actors.leader", LEADER_FLOORS)],
    ids=["actors", "control", "leader"],
)
def test_the_folders_of_actors_import_only_from_lower_floors(package: str, floors: list[str]) -> None:
    """If an import runs upwards, move what it takes to a lower floor."""
    upward = upward_imports(package, floors, modules(package.replace(".", "/")))
    assert not upward, "\n".join(upward)


@pytest.mark.parametrize("statement", ["from .high import fact", "def late():\n    from .high.part import fact"])
def test_an_upward_import_is_noticed_in_a_function_and_through_a_package(statement: str) -> None:
    texts = {"low.py": statement, "high/__init__.py": "from .part import fact", "high/part.py": "fact = 1"}
    sources = [(ROOT / "actors" / name, ast.parse(f"'A docstring.'\n{text}")) for name, text in texts.items()]
    assert upward_imports("actors", ["low", "high"], sources)


def test_the_folders_of_rules_import_only_from_lower_floors() -> None:
    """What a module directly in ``argosy_core/rules/`` imports counts for the folders that use it."""
    files = files_by_name(modules("argosy_core/rules"))
    loose = {name for name, (path, _) in files.items() if path.parent.name == "rules"}
    floor = {name: floor_of(name, "argosy_core.rules", RULES_FLOORS) for name in files.keys() - loose}
    upward = [
        f"{name} imports {used} through {importer}"
        for name in floor
        for used, importer in reached([name], files, loose).items()
        if floor.get(used, 0) > floor[name]
    ]
    assert not upward, "\n".join(upward)


def test_the_core_knows_nothing_of_backups_clones_and_machine_updates() -> None:
    """Imports count wherever they stand, also in functions and for type checks."""
    files = files_by_name([source for package in PACKAGES for source in modules(package)])
    importers = reached(CORE, files, files)
    optional = {name: importer for name, importer in importers.items() if OPTIONAL.fullmatch(name)}
    assert optional.keys() == KNOWN_TO_CORE, optional


def test_no_product_file_is_named_like_a_test() -> None:
    paths = (path for package in PACKAGES for path, _ in modules(package))
    assert [path for path in paths if re.search(r"^_?test|_tests?$", path.stem)] == []


def test_no_modules_import_each_other() -> None:
    """Not even for type checks or inside functions: each module can be read before those that use it."""
    files = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts): (path, tree)
        for r in PACKAGES
        for path, tree in modules(r)
    }
    graph = {name: set(imported_modules(*file)) & files.keys() - {name} for name, file in files.items()}
    while leaves := [name for name, used in graph.items() if not used & graph.keys()]:
        for name in leaves:
            del graph[name]
    assert not graph, f"an import cycle is among {sorted(graph)}"


def test_the_core_imports_only_pure_modules_of_the_kernel() -> None:
    """No actors in the pure core."""
    kernel = files_by_name(modules("kernel")).keys()
    for path, tree in modules("argosy_core"):
        assert kernel & imports_of(path, tree) <= PURE_KERNEL, path


@pytest.mark.parametrize("package", sorted(PURE))
def test_pure_packages_do_no_io(package: str) -> None:
    """The store, the rules and the actors get time, randomness, disk and network from their ports."""
    for path, tree in modules(package):
        outside = set(imported(tree)) & OUTSIDE
        assert not outside, f"{path.relative_to(ROOT)} imports {outside}"


def test_the_kernel_does_io_only_in_its_adapters() -> None:
    """Everything else in the kernel runs the same in the simulator."""
    for path, tree in modules("kernel"):
        name = str(path.relative_to(ROOT))
        if name not in ADAPTERS:
            assert not set(imported(tree)) & OUTSIDE, name


def calls(tree: ast.Module) -> Iterator[tuple[int, str]]:
    for node in nodes(tree):
        if isinstance(node, ast.Call):
            yield node.lineno, ast.unparse(node.func)


def silent_handlers(tree: ast.Module) -> Iterator[int]:
    """Yield the line of each handler that catches every exception, and neither reports it nor always raises it again."""
    catch_all = re.compile(r"\b(Base)?Exception\b")
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and ast.unparse(node.func).endswith("suppress"):
            if catch_all.search(ast.unparse(node)):
                yield node.lineno
        elif isinstance(node, ast.ExceptHandler) and (node.type is None or catch_all.search(ast.unparse(node.type))):
            reports = ast.unparse(node.body[0]) == f"report_if_defect({node.name})"
            leaves = any(isinstance(inner, ast.Return | ast.Break | ast.Continue) for inner in ast.walk(node))
            if not reports and (leaves or ast.unparse(node.body[-1]) != "raise"):
                yield node.lineno


def test_no_actor_swallows_a_defect() -> None:
    silent = [f"{path}:{line}" for place in ACTORS for path, tree in modules(place) for line in silent_handlers(tree)]
    assert not silent, "begin these with report_if_defect(error), or use suppress_and_report() of kernel/defects.py"


@pytest.mark.parametrize(
    ("handler", "is_silent"),
    [
        ("except: pass", True),
        ("except (OSError, Exception) as error: logger.info(error)", True),
        ("except BaseException:\n if busy: return\n raise", True),
        ("except Exception as error: raise Failed(str(error)) from None", True),
        ("finally:\n with contextlib.suppress(Exception): close()", True),
        ("except Exception as error: report_if_defect(error)", False),
        ("except Exception:\n undo()\n raise", False),
        ("except AskTimeout: pass", False),
    ],
)
def test_a_silent_handler_is_noticed(handler: str, is_silent: bool) -> None:
    assert bool(list(silent_handlers(ast.parse(f"try: work()\n{handler}")))) == is_silent


@pytest.mark.parametrize("package", sorted(PACKAGES))
def test_no_pickle_no_eval_no_shell(package: str) -> None:
    """Nothing is executed that came in as data, and no shell reads a built string."""
    for path, tree in modules(package):
        assert not set(imported(tree)) & {"pickle", "marshal", "shelve"}, path
        for line, name in calls(tree):
            assert name not in ("eval", "exec", "os.system", "os.popen"), f"{path}:{line}"
        text = path.read_text()
        assert not re.search(r"shell\s*=\s*True", text), path


@pytest.mark.parametrize("package", sorted(PACKAGES))
def test_files_and_functions_stay_readable(package: str) -> None:
    """Files and functions beyond these lengths must be split."""
    for path, tree in modules(package):
        assert len(path.read_text().splitlines()) <= LINES_MAX, path
        for node in nodes(tree):
            if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
                length = (node.end_lineno or node.lineno) - node.lineno + 1
                assert length <= FUNCTION_LINES_MAX, f"{path}:{node.lineno} {node.name}: {length} lines"


def is_condition(node: ast.expr, flags: set[str]) -> bool:
    """Whether an expression is recognisably a boolean; ``flags`` are the names that its file declares as such."""
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()) | ast.Constant(value=bool()):
            return True
        case ast.BoolOp(values=values):
            return any(is_condition(value, flags) for value in values)
        case ast.Call(func=inner) | ast.Await(value=inner):
            return is_condition(inner, flags)
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name in flags or bool(CONDITION_NAME.fullmatch(name))
    return False


def boolean_factors(tree: ast.Module) -> Iterator[int]:
    """Yield the lines that multiply by a boolean."""
    flags, factors = set(), []
    for node in nodes(tree):
        match node:
            case (
                ast.arg(arg=name, annotation=ast.Name(id="bool"))
                | ast.AnnAssign(target=ast.Name(id=name), annotation=ast.Name(id="bool"))
                | ast.FunctionDef(name=name, returns=ast.Name(id="bool"))
            ):
                flags.add(name)
            case (
                ast.BinOp(op=ast.Mult(), left=left, right=right)
                | ast.AugAssign(op=ast.Mult(), target=left, value=right)
            ):
                factors += [left, right]
    return (factor.lineno for factor in factors if is_condition(factor, flags))


@pytest.mark.parametrize("package", [*sorted(PACKAGES), "bench", "docs"])
def test_no_multiplication_stands_in_for_a_condition(package: str) -> None:
    """Write ``text if is_shown else ""`` instead of ``text * is_shown``."""
    found = [f"{path.relative_to(ROOT)}:{line}" for path, tree in modules(package) for line in boolean_factors(tree)]
    assert not found, "\n".join(found)


def test_the_usual_multiplications_by_booleans_are_recognised() -> None:
    tricks = ['"s" * (n != 1)', "[x] * bool(x)", "n * a.is_big", "force * 2", "n *= not a", '"/" * a.startswith("/")']
    arithmetic = ["[x] * count", "(age or default) * 1000", '"=" * (-len(text) % 4)']
    tree = ast.parse("\n".join([*tricks, *arithmetic, "force: bool"]))
    assert sorted(boolean_factors(tree)) == list(range(1, len(tricks) + 1))


def test_files_of_tests_stay_readable() -> None:
    """A longer file must be split by subject."""
    lengths = {path.relative_to(ROOT): path.read_text().count("\n") for path in (ROOT / "tests").rglob("*.py")}
    assert {path: length for path, length in lengths.items() if length > TEST_LINES_MAX} == {}


@pytest.mark.parametrize("package", sorted(PACKAGES))
def test_every_module_says_what_it_is_for(package: str) -> None:
    """One paragraph at the top of each file."""
    for path, tree in modules(package):
        assert ast.get_docstring(tree), path


def test_no_file_is_unused() -> None:
    """Each module is imported by another one, or is an entry point."""
    entry_points = {
        "argosy.__main__",
        "argosy.cli.main",
        "argosy.cli.etcd",
        "argosy.cli.provision.image_package",
        "argosy.cli.apps.backups.__main__",
        "argosy.host.backup",
        "argosy.host.removal",
        "argosy.drivers.backup.tracer",
        "argosy.drivers.ceph.bindings.__main__",
        "argosy.drivers.shim.__main__",
        "argosy.drivers.notify.__main__",
        "argosy.drivers.resolver.__main__",
        "argosy.drivers.steering.__main__",
        "argosy.drivers.systemd.__main__",
        "argosy.drivers.container_guard",
        "kernel.sim",
    }
    names: set[str] = set()
    for package in PACKAGES:
        for path, tree in modules(package):
            parent = ".".join(path.relative_to(ROOT).with_suffix("").parts[:-1])
            for node in nodes(tree):
                if isinstance(node, ast.ImportFrom):
                    parts = parent.split(".")
                    base = ".".join(parts[: len(parts) - node.level + 1]) if node.level else ""
                    module = ".".join(filter(None, [base, node.module]))
                    names.add(module)
                    names.update(f"{module}.{alias.name}" for alias in node.names)
                elif isinstance(node, ast.Import):
                    names.update(alias.name for alias in node.names)
    for package in PACKAGES:
        for path, _ in modules(package):
            name = ".".join(path.relative_to(ROOT).with_suffix("").parts)
            if path.name != "__init__.py" and name not in entry_points:
                assert name in names, f"nobody imports {name}"


def test_message_numbers_are_unique_and_stable() -> None:
    """What crosses hosts has a number that is never given to another type."""
    import argosy.gateway.relay
    import argosy.host.host_actors  # noqa: F401 - these two register everything
    from transport.codec import _by_number

    known = {
        10: "Message",
        20: "KeepAlive",
        21: "Forward",
        22: "ReadIndex",
        23: "SnapshotChunk",
        24: "ForwardedChange",
        25: "TimeToLive",
        26: "StateHash",
        27: "Quarantine",
        28: "StillMember",
        29: "HearsLeader",
        30: "Command",
        40: "AgentPropose",
        41: "AgentRange",
        43: "AgentStatus",
        45: "RelayOpen",
        46: "RelayMore",
        47: "RelayBody",
        48: "RelayClose",
    }
    assert {number: kind.cls.__name__ for number, kind in _by_number.items()} == known


def test_dependencies_are_explained() -> None:
    """docs/internals/dependencies.md says why each one is there."""
    text = (ROOT / "docs" / "internals" / "dependencies.md").read_text()
    listed = re.search(r"dependencies = \[(.*?)\]", (ROOT / "pyproject.toml").read_text(), re.S)
    assert listed is not None
    for name in re.findall(r'"([A-Za-z0-9_-]+)', listed.group(1)):
        assert f"`{name}`" in text, f"docs/internals/dependencies.md does not explain {name}"


def test_installed_packages_have_exact_versions() -> None:
    """constraints.txt names every package here, and its version."""
    text = (ROOT / "constraints.txt").read_text()
    locked = dict(line.lower().replace("_", "-").split("==") for line in text.split())
    for found in metadata.distributions():
        name = found.name.lower().replace("_", "-")
        if name not in ("argosy", "pip"):
            assert locked.get(name) == found.version, f"{name} {found.version}: make lock, or a new .venv"


def test_the_table_of_states_in_the_docs_is_the_code() -> None:
    """docs/reference/units.md draws the state machine that runs."""
    from argosy_core.rules.service_types import ACTIVE, TRANSITIONS

    text = (ROOT / "docs" / "reference" / "units.md").read_text()
    for sub, after in TRANSITIONS.items():
        row = f"| {sub.value} | {ACTIVE[sub]} | {', '.join(a.value for a in after)} |"
        assert row in text, row
