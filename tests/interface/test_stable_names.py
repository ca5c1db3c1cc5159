"""Renaming a class or a module must not change what is stored, sent or logged."""

import ast
from importlib import import_module

import pytest
from pykka import ActorDeadError

from kernel.actor import Actor, AskTimeout, MailboxFullError
from kernel.errors import code_of
from kernel.system import reported_name

from ..test_tidy import PACKAGES, ROOT, modules, nodes

#: On the worker that has parsed the source already.
pytestmark = pytest.mark.xdist_group("tidy")
#: The values of the metrics' label ``class``, which dashboards and alerts select.
ACTOR_LABELS = """
    AddressKeeper Agent AgentControl AgentProxy Attachments CertificateManager Clones ClusterGauges Control CopyKeeper
    DataFollowers Departure Desk Electorate EtcdKeys EtcdVoter EventRecorder FigureCollector FileCollector
    FloatingAddress FloatingPeers Gateway HeartbeatCaller ImageCleaner ImageCopier Ingress IngressProber LateBackups
    LateControl LockManager Machine MetricsListener Monitor Mounter NetworkManager Notifier OldContainers PathWatch
    RaftPeer ReachMonitor Reboots RecordKeeper Rehearser Relay Releases Retirements Rollouts RouteKeeper Scheduler
    SecretKeys ServiceNames ServiceRecords SnapshotLender StandbyAlarm StandbyImages StorageKeeper StorageServer
    SubnetAllocator Surveyor Takeovers Timers UnitManager Updater VolumeOperations VolumeUpkeep VolumeWatch VolumeWorker
""".split()


def source_nodes(kind):
    for package in PACKAGES:
        for path, tree in modules(package):
            yield from ((path.relative_to(ROOT), node) for node in nodes(tree) if isinstance(node, kind))


def options(node):
    return {keyword.arg: keyword.value for keyword in node.keywords}


def with_descendants(is_ancestor):
    """Yield some classes of the source, and all that may inherit from them, each with its definition.

    Bases are matched by name, so that only the modules of these classes have to be imported.
    """
    classes = [
        (path, node, {ast.unparse(base).partition("[")[0].rpartition(".")[2] for base in node.bases})
        for path, node in source_nodes(ast.ClassDef)
    ]
    names = set()
    while True:
        found = [(path, node) for path, node, bases in classes if is_ancestor(node) or bases & names]
        if names == (names := {node.name for _, node in found}):
            break
    for path, node in found:
        module = import_module(".".join(path.with_suffix("").parts).removesuffix(".__init__"))
        yield getattr(module, node.name), node


def test_every_tagged_struct_has_a_literal_tag():
    """With ``tag=True`` or only a ``tag_field``, also in a base, msgspec uses the name of the class."""
    written = {
        struct: options(node).get("tag")
        for struct, node in with_descendants(lambda node: options(node).keys() & {"tag", "tag_field"})
        if hasattr(struct, "__struct_config__") and struct.__struct_config__.tag is not None
    }
    assert written
    assert [struct for struct, tag in written.items() if type(getattr(tag, "value", None)) not in (str, int)] == []


@pytest.mark.parametrize(("error", "code"), [(AskTimeout, "AskTimeout"), (MailboxFullError, "MailboxFullError")])
def test_an_error_of_delivery_keeps_its_code_under_another_name(error, code):
    class Renamed(error):
        pass

    assert code_of(Renamed()) == code


def test_pykka_keeps_the_name_that_is_the_code_of_a_dead_actor():
    assert code_of(ActorDeadError()) == "ActorDeadError"


def test_actors_keep_their_labels():
    """A class that is renamed needs ``reported_as``. Only the label of an actor that is removed leaves the list."""
    classes = (cls for cls, _ in with_descendants(lambda node: node.name == "Actor"))
    assert set(ACTOR_LABELS) - {reported_name(cls) for cls in classes if issubclass(cls, Actor)} == set()


def test_loggers_have_literal_names():
    derived = [
        f"{path}:{call.lineno}"
        for path, call in source_nodes(ast.Call)
        if getattr(call.func, "attr", "") == "getLogger"
        if not all(isinstance(argument, ast.Constant) for argument in call.args)
    ]
    assert derived == []
