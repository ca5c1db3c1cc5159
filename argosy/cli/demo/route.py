"""The demo's last step: a unit asks for a host name, and the ingress serves it over HTTPS through a rolling restart."""

from __future__ import annotations

import shutil
import ssl
from functools import partial

from actors.operator.arguments import UnitFile
from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.traffic import certificate as certificate_verbs
from actors.operator.verbs.traffic import ingress as ingress_verbs
from argosy_core.rules.ingress.haproxy.unit import PROGRAM
from argosy_core.rules.unitfile.execution import SEARCH_PATH

from ..provision import local_cluster
from ..session import ClientSession
from .application import example_file
from .stage import MACHINES, SHOP_HOST, STEP_S, DemoFailed, Stage
from .traffic import Traffic, fetch

TEMPLATE = "shop@.service"
SHOPS = ["shop@1", "shop@2"]


def remove_earlier(session: ClientSession) -> None:
    """Undo what this step left in a cluster that an earlier demo has used."""
    session.call(ingress_verbs.DISABLE(within=STEP_S), STEP_S + 10)
    if units := [row["unit"] for row in session.call(unit_verbs.FILES()) if row["unit"].startswith("shop@")]:
        session.call(unit_verbs.DESTROY(units=units, within=STEP_S), STEP_S + 10)


def serve_a_route(stage: Stage, session: ClientSession, offset: int) -> None:
    """Play the step, if HAProxy is installed."""
    if not shutil.which(PROGRAM, path=SEARCH_PATH):
        stage.say("skipping the ingress step: it needs HAProxy ('apt-get install haproxy')")
        return
    for row in session.call(ingress_verbs.ENABLE(within=STEP_S), STEP_S + 10):
        if row["problem"]:
            raise DemoFailed(f"the ingress does not start on {row['machine']}: {row['problem']}")
    file = example_file(TEMPLATE)
    session.call(unit_verbs.SUBMIT(files=[file]))
    session.call(unit_verbs.START(units=SHOPS, within=STEP_S), STEP_S + 10)
    authority = ssl.create_default_context(cadata=session.call(certificate_verbs.AUTHORITY())["certificate"])
    ports = [local_cluster.INGRESS_HTTPS + number + offset for number in range(1, MACHINES + 1)]
    secure = partial(fetch, tls=(SHOP_HOST, authority))
    stage.await_("the route", lambda: all(len({secure(port)["unit"] for _ in SHOPS}) == len(SHOPS) for port in ports))
    stage.say(f"Route={SHOP_HOST}: every machine serves it over HTTPS, with a cluster-issued certificate")
    clients = [Traffic([port], get=secure) for port in ports]
    for client in clients:
        client.start()
    try:
        _update(stage, session, file)
    finally:
        for client in clients:
            client.stop()
    if failed := next((client for client in clients if client.failed), None):
        raise DemoFailed(f"{failed.failed} requests failed during the update: {failed.last_error}")
    stage.say(f"  both instances were updated during {sum(one.good for one in clients)} requests, and none failed")


def _update(stage: Stage, session: ClientSession, file: UnitFile) -> None:
    changed = UnitFile(file.name, file.content.replace("VERSION=1", "VERSION=2"), file.path)
    session.call(deploy_verbs.UPDATE(files=[changed]))
    stage.await_("the update", lambda: session.try_call(deploy_verbs.ROLLOUT(unit=TEMPLATE), 3.0)["phase"] == "done")
