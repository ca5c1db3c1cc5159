"""A Compose file that was written for Traefik."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from ....waiting import wait_until
from ...ingress.test_route_options import login, users
from ...network import clients
from ...network.site import missing, running_site
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]


def test_labels_are_adopted_with_their_passwords_which_belong_to_the_release(tmp_path: Path) -> None:
    def status(password: str) -> int:
        with closing(clients.connect(site.client.process, site[1].address, "wiki.test", trust)) as connection:
            connection.request("GET", "/", headers={"Authorization": login(password)})
            return connection.getresponse().status

    with running_site(tmp_path, 1, 0) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        wiki, trust = Project(site, "labelled", USERS=":".join(users("one")[0])), site.trust()
        assert "--adopt-routes publishes the route wiki.test,port=8080,password-secret=" in wiki.deploy()
        assert "wiki.test" not in site.ok("ingress", "list")
        wiki.deploy("--adopt-routes")
        wait_until("the route", lambda: status("one") == 200)
        assert status("two") == 401
        assert "--adopt-routes keeps it" in wiki.run(2, "deploy")
        wiki.deploy("--adopt-routes", USERS=":".join(users("two")[0]))
        wait_until("the new password", lambda: status("two") == 200)
        assert status("one") == 401
        assert "keeps its present protection" in wiki.run(0, "rollback")
        assert status("one") == 401
        wiki.run(0, "rollback", "--to", "2", "--old-routes")
        wait_until("the old password", lambda: status("one") == 200)
        wiki.deploy("--no-adopt-routes")
        assert "wiki.test" not in site.ok("ingress", "list")
