"""A first release on a real engine, whose web service exits until a database without a check has opened its port."""

from __future__ import annotations

import json

import pytest

from ....waiting import wait_until
from ...network.site import missing, running_site
from ..project import RELEASE_S, Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]
#: The pauses between so many starts add up to more than a minute.
STARTS = 13
COMMON = {"image": "argosy.test/musl:1", "restart": "always", "stop_grace_period": "1s"}
DB = COMMON | {
    "command": ["sh", "-c", "until [ -e /tmp/go ]; do sleep 0.2; done; exec probe serve 80 rows"],
    "expose": [80],
}
WEB = COMMON | {"command": ["sh", "-c", "echo connecting; probe get db 80 && exec sleep 86400"]}
NOISY_CHECK = {"test": r"seq 200; printf '50%%\r\033[31mno connection\033[0m\n\n'; exit 1", "interval": "1s"}


def test_a_release_waits_for_a_port_and_explains_a_failed_check(tmp_path):
    with running_site(tmp_path, 1, 0) as site:
        project = Project(site, "cache", "late")
        file = project.folder / "compose.yaml"
        file.write_text(json.dumps({"services": {"db": DB, "web": WEB}}))
        with project.start("deploy") as deployment:

            def has_tried_enough() -> bool:
                assert deployment.poll() is None, deployment.communicate()[0]
                return site.argosy("unit", "logs", "--lines=100", "late-web").stdout.count("connecting") >= STARTS

            try:
                wait_until("many starts", has_tried_enough, RELEASE_S, look_s=5.0)
                project.read("db", "touch /tmp/go")
                output, _ = deployment.communicate(timeout=RELEASE_S)
            finally:
                deployment.kill()
        assert deployment.returncode == 0, output

        file.write_text(json.dumps({"services": {"db": DB, "web": WEB | {"healthcheck": NOISY_CHECK}}}))
        assert "its health check does not pass, no connection" in project.run(1, "deploy")
