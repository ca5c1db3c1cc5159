"""What visitors see of the projects after their move.  The power cut comes last, because it leaves a machine off."""

from __future__ import annotations

import pytest

from ....waiting import wait_until
from ...ingress.test_keepalived import needs_keepalived
from ...storage.site import await_storage
from .stories import STORIES

pytestmark = needs_keepalived
#: In the log of the ACME server, once for each certificate.
ISSUED = "Issued certificate serial"


@pytest.mark.parametrize("name", [story.name for story in STORIES])
def test_a_project_has_its_data_at_its_url_and_is_said_to_survive(stories, name):
    story = stories[name]
    story.check()
    story.write()
    for project in story.projects:
        assert "nothing to change" in project.deploy(), "later deployments need no option"
    wait_until(
        "the verdict",
        lambda: all(project.status()["survival"]["answer"] == "yes" for project in story.projects),
        look_s=2.0,
    )


def test_a_forwarded_port_answers_on_every_machine_and_can_be_published_again(site, stories):
    def answering() -> set[str]:
        urls = {machine.name: f"http://{machine.address}:8080/cgi-bin/notes" for machine in site.machines.values()}
        return {name for name, url in urls.items() if site.client.run("curl", "-qsf", "--noproxy", "*", url).stdout}

    project = stories["notes"].project
    wait_until("three machines", lambda: len(answering()) == 3)
    project.deploy("--no-route", "tcp:8080")
    wait_until("only its own machine", lambda: answering() == {project.machines()["web"]})
    project.run(0, "rollback")
    wait_until("three machines again", lambda: len(answering()) == 3)


def test_caddy_keeps_its_certificate_and_gets_another_through_the_ingress(stories):
    blog = stories["blog"]
    blog.check()
    assert blog.acme.count(ISSUED) == 1
    assert blog.curl("http://blog.test/", "--write-out", "%{redirect_url}") == "https://blog.test/"
    blog.project.deploy("--route", "caddy=www.blog.test", DOMAINS="blog.test, www.blog.test")
    wait_until("the new name", lambda: blog.acknowledged[0] in blog.curl("https://www.blog.test/cgi-bin/notes"))
    assert blog.acme.count(ISSUED) == 2
    blog.check()


def test_each_project_keeps_its_writes_and_its_url_through_a_power_cut(site, stories):
    waiting = list(stories.values())
    while waiting:
        await_storage(site)
        for story in stories.values():
            story.write()
        machines = {story.name: story.machine() for story in waiting}
        lost = machines[waiting[0].name]
        site.cut_power(number := int(lost.removeprefix("h")))
        for story in stories.values():
            story.check()
            story.write()
        if waiting := [story for story in waiting if machines[story.name] != lost]:
            site.power_on(number)
            site[number].ok("mount", "--make-shared", "/run")
