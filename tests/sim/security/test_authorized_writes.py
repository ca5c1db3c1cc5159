"""Every command that an operator may send changes the store only through ``write_rights.authorize``."""

from __future__ import annotations

import ast

import pytest

from actors.operator.verbs.apps.app import AppArguments
from argosy.control import control, write_rights
from argosy.control.access import Forbidden
from argosy.control.call import Definition, Right
from argosy.control.table import COMMANDS
from argosy_core.rules.files import archive
from argosy_core.rules.records import UNITS, key_of
from argosy_core.store import commands
from kernel.errors import ArgosyError

from ...image_archives import noise
from ...test_tidy import ROOT
from ..apps.test_rights import CONTAINER, PROCESS, deploy, yard
from ..files.site import stored

__all__ = ["yard"]

SHOP, NOW = {"name": "shop"}, {"no_block": True}
DATA = archive.pack([archive.Entry(b"", archive.Kind.FILE, b"data")])
HASHES = [archive.hash_of(DATA)]


def tool(version):
    return {"files": [{"name": "tool.service", "content": PROCESS.replace("serve", f"serve {version}")}]}


def web(version):
    text = CONTAINER.format(f"x:{version}") + "[X-Argosy]\nApplication=shop\n"
    return SHOP | {"files": [{"name": "shop-web.service", "content": text}]}


#: Arguments with which each command changes the store, in this order.  A function gets the earlier answers.
WRITERS = {
    "unit.submit": tool(2) | {"replace": True},
    "unit.load": {"units": ["tool"]} | NOW,
    "unit.start": {"units": ["tool"]} | NOW,
    "unit.restart": {"units": ["tool"]} | NOW,
    "unit.restart-rolling": {"units": ["tool"]} | NOW,
    "unit.update": tool(3) | {"policy": "monitor 1h, deadline 2h"},
    "unit.rollout": {"unit": "tool", "action": "pause"},
    "unit.rollback": {"unit": "tool"},
    "unit.stop": {"units": ["tool"]} | NOW,
    "unit.unload": {"units": ["tool"]} | NOW,
    "unit.destroy": {"units": ["tool"]} | NOW,
    "unit.scale": {"unit": "pool@", "count": 1},
    "file.offer": {"owner": "shop", "size": len(DATA), "hashes": HASHES},
    "file.put": {"owner": "shop", "digest": archive.digest_of(len(DATA), HASHES), "number": 0, "data": DATA},
    "secret.keep-version": {"application": "shop", "name": "shop.token", "value": b"1"},
    "app.deploy": web(2),
    "app.clone": SHOP | {"clone": "trial"},
    "app.clone-deploy": web(3) | {"name": "trial"},
    "app.rollback": SHOP,
    "app.restart": SHOP | NOW,
    "app.restart-services": SHOP | NOW | {"services": ["web"]},
    "app.order": SHOP | {"starts_first": False},
    "app.maintenance": SHOP | {"retry_after_s": 5},
    "app.stop": SHOP | NOW,
    "app.start": SHOP | NOW,
    "app.scale": SHOP | NOW | {"replicas": {"web": 2}},
    "app.run": SHOP | {"service": "web", "options": {"argv": ["id"], "is_detached": True}},
    "app.end-run": lambda answers: SHOP | {key: answers["app.run"][key] for key in ("unit", "revision")},
    "app.update": SHOP | {"every": "yearly"},
    "app.rehearse": web(3),
    "app.cancel-rehearsal": SHOP,
    "app.remove": SHOP | NOW,
}
#: It takes several commands to get there, so a test of its own has this one.
PUSH = "image.push"
#: These need a Compose project with an ingress, so ``../previews/test_authorized_writes.py`` has them.
PREVIEWS = ("app.open-preview", "app.remove-preview")
#: These act on a machine, or only answer.  Their handlers check the caller's rights themselves.
OTHERS = set(
    """
    unit.reload unit.enter unit.exchange app.await-run app.attach app.exec app.cp app.forward file.written file.compare
    secret.plan-version image.show image.layers image.begin image.write image.copy image.volumes image.resolve
    file.live-tree
    app.check-updates app.plan-update app.check-data app.rehearsal-subjects app.observe app.rehearsal-obstacles
    """.split()
)
#: The handlers that change the store or the cluster in another way than ``Call.change``; only administrators can reach them.
DIRECT = {"actors.py", "identity.py", "machines.py", "members.py"}
#: It defines ``as_host``, with which a clone is filled once its caller's rights have been checked.
FOR_CLONES = "records.py"


def state(yard):
    """What operators' commands write; the cluster changes the rest by itself."""
    return {key: value for prefix in write_rights._RULES for key, value in stored(yard, prefix).items()}


def test_every_command_of_an_operator_is_listed_here():
    verbs = {verb for verb, definition in COMMANDS.items() if definition.right in (Right.OPERATE, Right.ENTER)}
    assert verbs == {*WRITERS, PUSH, *PREVIEWS, *OTHERS}, (
        "add a new command to WRITERS, or to OTHERS if it writes nothing"
    )


def test_no_handler_of_an_operator_has_another_way_to_the_store():
    ways = {"Propose", "propose", "ChangeConfig", "TransferLeadership", "Call"}
    found = set()
    folders = [ROOT / "argosy/control" / name for name in ("handlers", "changes", "state")]
    for path in (path for folder in folders for path in folder.rglob("*.py")):
        for call in (node for node in ast.walk(ast.parse(path.read_text())) if isinstance(node, ast.Call)):
            name = ast.unparse(call.func)
            if name.rpartition(".")[2] in ways or name.endswith("actor.change"):
                found.add(path.name)
    assert found == {*DIRECT, FOR_CLONES}
    rights = {one.right for one in COMMANDS.values() if f"{one.run.__module__.rpartition('.')[2]}.py" in DIRECT}
    assert rights.isdisjoint((Right.OPERATE, Right.ENTER))


async def refuse(call, command):
    raise Forbidden("refused for this test")


def test_no_command_changes_anything_unless_it_is_authorized(yard, monkeypatch):
    yard.ask("unit.submit", {"files": [*tool(1)["files"], {"name": "pool@.service", "content": PROCESS}]})
    yard.ask("app.deploy", web(1))
    yard.act_as(role="operator", applications=["shop"], units=["tool.service", "pool@*"])
    answers = {}
    for verb, arguments in WRITERS.items():
        yard.world.run(5)
        before, given = state(yard), arguments(answers) if callable(arguments) else arguments
        with monkeypatch.context() as patch:
            patch.setattr(control, "authorize", refuse)
            with pytest.raises(ArgosyError, match="refused for this test"):
                yard.relay(verb, given)
        assert state(yard) == before, verb
        answers[verb] = yard.relay(verb, given)
        assert state(yard) != before, verb
    with monkeypatch.context() as patch:
        patch.setattr(control, "authorize", refuse)
        assert "refused for this test" in yard.try_push("localhost/shop/web", noise(1, 100)).output
    yard.push("localhost/shop/web", noise(1, 100))


@pytest.mark.parametrize(
    ("step", "refusal"),
    [
        (lambda units: commands.put(b"/_argosy/new-feature/shop", b""), "only administrators can write /_argosy/new"),
        (lambda units: commands.delete_range(UNITS, b""), "only administrators can make this kind of change"),
        (lambda units: commands.delete(key_of(UNITS, "blog-web.service")), "not one of your units"),
        (lambda units: commands.put(key_of(UNITS, "shop-root.service"), units["shop"]), "is new"),
        (lambda units: commands.put(key_of(UNITS, "blog-web.service"), units["shop"]), "another owner"),
        (lambda units: commands.put(key_of(UNITS, "shop-web.service"), units["root"]), "Privileged="),
        (lambda units: commands.put(b"/_argosy/secrets/blog.token", b""), "blog is not your application"),
        (lambda units: commands.delete(b"/_argosy/secrets/shop.token"), "only administrators can delete secrets"),
    ],
)
def test_a_new_command_that_checks_nothing_gains_nothing(yard, monkeypatch, step, refusal):
    for name in ("shop", "blog"):
        assert not deploy(yard, name, {"web.container": CONTAINER.format("x:1")})
    own = stored(yard, UNITS)[key_of(UNITS, "shop-web.service")]
    units = {"shop": own, "root": own.replace(b"Network=none", b"Network=none\\nPrivileged=yes")}

    async def careless(call, _):
        return await call.transaction([], [step(units)])

    monkeypatch.setitem(COMMANDS, "app.careless", Definition(Right.OPERATE, careless, AppArguments))
    yard.act_as(role="operator", applications=["shop"])
    before = state(yard)
    with pytest.raises(ArgosyError, match=refusal):
        yard.relay("app.careless", SHOP)
    assert state(yard) == before
