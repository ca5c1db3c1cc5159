"""A project is not deployed twice by mistake, and no command overrules the name that it states."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml
from click.testing import Result

from argosy.cli.output import show
from argosy_core.rules.apps.remembered import REMEMBERED

from ..journeys.project import ROWS, SERVER, image_of
from .team import PREVIEW, Team

FAILED = 1
USAGE = 2
QUESTION = "as a separate application?"


class Person:
    """Runs commands in the folders of a Git repository, at first as a script."""

    def __init__(self, team: Team, patch: pytest.MonkeyPatch) -> None:
        self.team = team
        self._patch = patch

    def sit_down(self, has_keyboard: bool = True) -> None:
        self._patch.setattr(show, "is_for_person", lambda: True)
        stdin = SimpleNamespace(isatty=lambda: has_keyboard)
        self._patch.setattr("argosy.cli.apps.own_project.sys", SimpleNamespace(stdin=stdin))

    def run(self, folder: str, line: str, status: int = 0, answer: str = "") -> Result:
        done = self.team.site.run("app", *line.split(), cwd=self.team.folder / folder, stdin=f"{answer}\n".encode())
        assert done.exit_code == status, done.output
        return done

    def write(self, folder: str, mount: str = f"./media:{ROWS}", version: int = 1, **top: object) -> None:
        (self.team.folder / folder / "media").mkdir(parents=True, exist_ok=True)
        service = {"image": image_of(version), "volumes": [mount], **SERVER}
        (self.team.folder / folder / "compose.yaml").write_text(json.dumps({"services": {"web": service}, **top}))

    def commit(self, folder: str, *worktrees: str) -> None:
        git = ["git", "-C", str(self.team.folder / folder), "-c", "user.name=dev", "-c", "user.email=dev@shop.test"]
        added = (["worktree", "add", f"../{worktree}"] for worktree in worktrees)
        for words in (["init"], ["add", "."], ["commit", "-m", folder], *added):
            subprocess.run([*git, *words], check=True, capture_output=True)

    def applications(self) -> set[str]:
        return {row["app"] for row in self.team.site.ask("app.list", {})} - {"shop"}

    def as_before_0_11(self, folder: str, line: str) -> None:
        """Deploy like a client that does not tell which name the project states."""
        ask = self.team.site._request

        def without_name(session: Any, verb: str, *rest: Any, **args: Any) -> Any:
            if args.get("checkout"):
                args["checkout"].pop("stated_name")
            return ask(session, verb, *rest, **args)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self.team.site, "_request", without_name)
            self.run(folder, line)


@pytest.fixture
def person(team: Team, monkeypatch: pytest.MonkeyPatch) -> Person:
    return Person(team, monkeypatch)


def quoted(text: str, start: str) -> list[str]:
    """Return the pieces of advice that begin alike."""
    return re.findall(f"'({re.escape(start)}[^']*)'", text)


def test_a_terminal_asks_before_a_second_copy_and_both_choices_work(person: Person) -> None:
    person.write("billing")
    person.sit_down()
    assert "new application" not in person.run("billing", "deploy --name billing-production").output
    volumes = person.team.site.ask("volume.list", {})
    declined = person.run("billing", "deploy", FAILED).stderr
    assert "deployed as billing-production (volumes: billing-production.media-dir)" in declined and QUESTION in declined
    assert person.applications() == {"billing-production"}
    assert len(person.team.site.ask("volume.list", {})) == len(volumes)
    keep, separate = quoted(declined, "--name")
    assert "nothing to change: billing-production" in person.run("billing", f"deploy {keep}").output
    named = person.run("billing", f"deploy {separate}").output
    assert "deployed as billing-production" in named and QUESTION not in named
    assert person.applications() == {"billing", "billing-production"}
    person.write("billing", version=2)
    assert "new application" not in person.run("billing", "deploy").output


def test_a_person_may_agree_and_a_script_needs_a_name(person: Person) -> None:
    person.write("blog")
    person.commit("blog", "blog-fix", "blog-ci", "blog-tty")
    person.run("blog", "deploy .")
    assert "deployed as blog" in person.run("blog-ci", "plan", FAILED).stderr
    assert "a script must choose with --name" in person.run("blog-ci", "deploy .", FAILED).stderr
    assert person.applications() == {"blog"}
    done = person.run("blog-ci", "deploy . --json --name blog-ci")
    assert "'--name blog'" in done.stderr
    assert any("deployed as blog (volumes: blog.media-dir)" in note for note in json.loads(done.stdout)["notes"])
    person.sit_down(has_keyboard=False)
    assert QUESTION not in person.run("blog-tty", "deploy", FAILED).output
    person.sit_down()
    assert QUESTION in person.run("blog-fix", "deploy", answer="y").stderr
    assert person.applications() == {"blog", "blog-ci", "blog-fix"}


def write_forum(person: Person, folder: str, **top: object) -> None:
    """Write a project with another service than the blog's, but a volume of the same name."""
    (person.team.folder / folder).mkdir(exist_ok=True)
    service = {"image": image_of(2), "volumes": [f"data:{ROWS}"], "environment": {"DB_PASSWORD": "of-forum"}, **SERVER}
    project = {"services": {"sql": service}, "volumes": {"data": {}}, **top}
    (person.team.folder / folder / "compose.yaml").write_text(json.dumps(project))


@pytest.mark.parametrize(("blog", "forum"), [("blog", "forum"), ("", "forum"), ("blog", "")])
def test_a_mistaken_name_takes_over_nothing(person: Person, blog: str, forum: str) -> None:
    site = person.team.site
    person.write("blog", f"data:{ROWS}", volumes={"data": {}}, **({"name": blog} if blog else {}))
    person.run("blog", "deploy .")
    write_forum(person, "forum", **({"name": forum} if forum else {}))
    before = site.containers.running("blog"), site.ask("secret.list", {})
    plan = json.loads(person.run("forum", "plan . --name blog --json", FAILED).stdout)
    assert [(harm["kind"], harm["subject"]) for harm in plan["harms"]] == [("other-project", "blog")]
    refusal = person.run("forum", "deploy . --name blog", FAILED).stderr
    assert "would remove all its services (web)" in refusal
    person.run("forum", "deploy . --name blog --accept other-project:shop", FAILED)
    assert "the kind must be one of" in person.run("forum", "deploy . --name blog --accept other", USAGE).stderr
    assert (site.containers.running("blog"), site.ask("secret.list", {})) == before
    (option,) = quoted(refusal, "--accept")
    assert "release 2 of blog is live" in person.run("forum", f"deploy . --name blog {option}").output
    assert "release 3 of blog is live" in person.run("forum", "rollback blog").output


def test_a_terminal_asks_before_it_takes_over_and_the_cluster_refuses_by_itself(person: Person) -> None:
    person.write("blog")
    person.run("blog", "deploy .")
    write_forum(person, "forum", name="forum")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("argosy.cli.apps.deploying.consent.Consent.settle", lambda *_: None)
        assert "nothing was changed" in person.run("forum", "deploy . --name blog", FAILED).stderr
        assert "nothing was changed" in person.run("forum", "deploy . --name blog --rehearse", FAILED).stderr
    person.sit_down()
    assert "Replace blog?" in person.run("forum", "deploy --name blog", FAILED).stderr
    assert {one.service for one in person.team.site.containers.running("blog")} == {"web"}
    assert "release 2 of blog is live" in person.run("forum", "deploy --name blog", answer="y").output


def test_a_script_may_rename_all_services_and_deploy_another_project_of_the_folder(person: Person) -> None:
    person.write("blog", name="blog")
    person.run("blog", "deploy . --name staging")
    write_forum(person, "clone", name="blog")
    assert "release 2 of staging is live" in person.run("clone", "deploy . --name staging").output
    person.write("clone", name="monitoring")
    assert "release 1 of monitoring is live" in person.run("clone", "deploy .").output


@pytest.mark.parametrize("keeps", ["name", "data", "data of a running application"])
def test_a_renamed_project_is_told_how_to_keep_its_data(person: Person, keeps: str) -> None:
    containers = person.team.site.containers
    person.write("site", name="blog")
    person.sit_down()
    person.run("site", "deploy")
    photos = containers.write("blog", "photo")
    person.write("site", name="journal")
    if "running" not in keeps:
        person.run("site", "remove blog")
    advice = person.run("site", "deploy", FAILED).stderr
    assert "volumes: blog.media-dir)" in advice and ("blog (removed;" in advice) == ("running" not in keeps)
    if keeps == "name":
        person.run("site", f"deploy {quoted(advice, '--name')[0]}")
        assert "application: blog;" in person.run("site", "restart").stderr
    else:
        for command in quoted(advice, "argosy app "):
            person.run("site", command.removeprefix("argosy app "))
        setting = yaml.safe_load(quoted(advice, "volumes:")[0])
        person.write("site", f"media-dir:{ROWS}", name="journal", **setting)
        person.run("site", "deploy", answer="y")
    (application,) = person.applications()
    assert photos and containers.read(application) == photos


def test_an_application_that_was_removed_with_its_volumes_is_forgotten(person: Person) -> None:
    person.write("site", name="blog")
    for line in ("deploy .", "remove blog", "remove blog --volumes"):
        person.run("site", line)
    person.write("site", name="journal")
    assert "new application" not in person.run("site", "deploy .").output


def test_mere_origins_never_displace_remembered_routes(person: Person, monkeypatch: pytest.MonkeyPatch) -> None:
    def remembered() -> set[bytes]:
        return {key.removeprefix(REMEMBERED) for key in person.team.live if key.startswith(REMEMBERED)}

    monkeypatch.setattr("argosy.control.handlers.app.apps.REMEMBERED_MAX", 2)
    person.write("site")
    steps = [("a", True, {b"a"}), ("b", False, {b"a", b"b"}), ("c", True, {b"a", b"c"}), ("d", False, {b"a", b"c"})]
    for name, has_route, expected in steps:
        person.run("site", f"deploy . --name {name}" + (f" --route web={name}.test" if has_route else ""))
        person.run("site", f"remove {name}")
        assert remembered() == expected


def test_a_taken_route_is_explained_with_applications(person: Person) -> None:
    person.write("site", name="blog")
    person.run("site", "deploy . --route web=blog.test")
    person.write("site", version=2, name="journal")
    refusal = person.run("site", "deploy . --route web=blog.test --name journal", USAGE).stderr.splitlines()[-1]
    assert "blog.test belongs to the application blog" in refusal and "Service=" not in refusal
    (option,) = quoted(refusal, "--name")
    assert "release 2 of blog is live" in person.run("site", f"deploy . --route web=blog.test {option}").output


@pytest.mark.parametrize(("file", "text"), [(".env", "COMPOSE_PROJECT_NAME="), ("compose.override.yaml", "name: ")])
def test_the_staging_folder_leaves_production_alone(person: Person, file: str, text: str) -> None:
    person.write("blog")
    person.commit("blog", "blog-staging", "blog-fix")
    person.sit_down()
    person.run("blog", "deploy")
    (person.team.folder / "blog-staging" / file).write_text(f"{text}blog-staging\n")
    for line in ("stop", "rollback", "exec web -- true", "logs web", "status", "logs --preview pr-1"):
        refusal = person.run("blog-staging", line, USAGE).stderr
        assert "blog-staging, which does not exist in this cluster; here it runs as blog." in refusal
    assert "release 1 of blog-staging" in person.run("blog-staging", "plan", FAILED).stdout
    person.run("blog-staging", "status blog")
    assert "application: blog;" in person.run("blog-fix", "restart").stderr


def test_a_named_deployment_is_found_by_the_name_that_its_project_stated(person: Person) -> None:
    person.write("blog", name="blog")
    person.commit("blog", "blog-fix", "blog-staging")
    person.sit_down()
    person.run("blog", "deploy --name production")
    person.write("blog-staging", name="blog-staging")
    person.run("blog-staging", "restart", USAGE)
    person.run("blog-staging", "deploy --name staging")
    for folder, name in (("blog", "production"), ("blog-fix", "production"), ("blog-staging", "staging")):
        assert f"application: {name};" in person.run(folder, "restart").stderr


def test_where_an_older_record_cannot_tell_a_change_asks(person: Person) -> None:
    person.write("site", name="blog")
    person.as_before_0_11("site", "deploy . --name production")
    assert "application: production;" in person.run("site", "status").stderr
    person.sit_down(has_keyboard=False)
    assert "name the application" in person.run("site", "stop", USAGE).stderr
    person.sit_down()
    assert "Continue with production?" in person.run("site", "stop", FAILED).stderr
    assert person.team.site.containers.running("production")
    person.run("site", "stop", answer="y")
    assert not person.team.site.containers.running("production")


def test_an_older_record_without_a_given_name_can_tell(person: Person) -> None:
    person.write("blog")
    person.as_before_0_11("blog", "deploy .")
    person.write("blog", name="blog-staging")
    assert "here it runs as blog." in person.run("blog", "status", USAGE).stderr


def test_a_command_that_reads_says_what_it_has_guessed(person: Person) -> None:
    done = person.run("shop", "releases --json")
    assert "application: shop;" in done.stderr and json.loads(done.stdout)
    assert not person.run("shop", "releases shop").stderr
    person.write("other/shop")
    assert "deployed from another folder of this name" in person.run("other/shop", "logs").stderr
    person.team.write(1, {"x-argosy": {"cluster": "staging"}})
    assert "for the cluster staging" in person.run("shop", "logs").stderr


def test_a_preview_belongs_to_the_application_that_has_previews(person: Person) -> None:
    person.commit("shop", "shop-fix", "shop-next")
    person.team.write(2)
    person.run("shop", "deploy .")
    person.run("shop", "deploy . --name staging")
    with person.team.in_pull_request():
        assert "application: shop" in person.run("shop-fix", "deploy . --preview pr-7").stderr
    assert person.applications() == {"staging", PREVIEW}
    person.sit_down()
    for folder in ("shop", "shop-fix"):
        assert f"application: {PREVIEW};" in person.run(folder, "restart --preview pr-7 web").stderr
        assert "runs as shop, staging" in person.run(folder, "restart web", USAGE).stderr
    (person.team.folder / "shop-next/.env").write_text("COMPOSE_PROJECT_NAME=shop-next\n")
    assert "shop-next has no previews" in person.run("shop-next", "deploy --preview pr-7", FAILED).stderr


def test_a_mistyped_preview_or_service_gets_a_list(person: Person) -> None:
    assert "shop has no preview pr-9; it has none" in person.run("shop", "logs --preview pr-9", FAILED).stderr
    person.team.preview()
    for line in ("logs", "logs web", "status", "restart shop"):
        assert "shop has no preview pr-9; it has pr-7" in person.run("shop", f"{line} --preview pr-9", FAILED).stderr
    for line in ("restart wbe", "logs wbe", "exec wbe -- sh"):
        assert "no such service; it has web" in person.run("shop", line, FAILED).stderr


def test_only_a_plan_that_pushes_nothing_needs_no_path_in_a_pipe(person: Person, tmp_path: Path) -> None:
    assert "nothing to change: shop" in person.run("shop", "plan").stdout
    for line in ("plan --push", "deploy", f"convert --out {tmp_path / 'units'}"):
        assert "only a terminal may leave out" in person.run("shop", line, USAGE).stderr
    person.run("shop", "deploy .")


def test_a_folder_keeps_its_data_by_the_advice_alone_and_nothing_is_asked_then(person: Person) -> None:
    person.write("site", name="blog")
    person.run("site", "deploy .")
    person.run("site", "remove blog")
    person.write("site", name="journal")
    person.sit_down()
    advice = person.run("site", "deploy", FAILED).stderr
    [mount] = quoted(advice, "media-dir:")
    setting = yaml.safe_load(quoted(advice, "volumes:")[0])
    person.write("site", mount.replace("PATH", ROWS), name="journal", **setting)
    assert "new application" not in person.run("site", "deploy").output


def test_no_advice_replaces_or_removes_another_project_of_the_folder(person: Person) -> None:
    person.write("site", name="blog")
    person.run("site", "deploy .")
    project = {"name": "monitoring", "services": {"graphs": {"image": image_of(1), **SERVER}}}
    (person.team.folder / "site/monitoring.yaml").write_text(json.dumps(project))
    advice = person.run("site", "plan monitoring.yaml", FAILED).stderr
    assert "blog has none of these services, so '--name blog' would remove its own: web" in advice
    assert "to keep" not in advice and "app remove" not in advice


def test_advice_that_leads_to_a_running_application_says_what_it_replaces(person: Person) -> None:
    person.write("blog")
    person.commit("blog", "blog-staging")
    person.run("blog", "deploy . --route web=blog.test")
    person.write("blog-staging", version=2, name="blog-staging")
    lines = person.run("blog-staging", "deploy . --route web=blog.test --name blog-staging", USAGE).stderr.splitlines()
    offers = [line for line in lines if "'--name blog'" in line]
    assert len(offers) == 2 and all("replace" in line for line in offers)


def test_advice_for_a_renaming_removes_no_bystander(person: Person) -> None:
    person.write("site", name="blog")
    person.run("site", "deploy .")
    person.run("site", "deploy . --name customer")
    person.write("site", name="journal")
    assert not quoted(person.run("site", "plan", FAILED).stderr, "argosy app remove")
    person.run("site", "remove blog")
    advice = person.run("site", "plan", FAILED).stderr
    assert not quoted(advice, "argosy app remove")
    assert quoted(advice, "volumes:") == ["volumes: {media-dir: {name: blog.media-dir}}"]


def test_a_project_without_a_name_asks_before_it_changes_one_that_stated_a_name(person: Person) -> None:
    person.write("site")
    (person.team.folder / "site/production.env").write_text("COMPOSE_PROJECT_NAME=production\n")
    person.run("site", "deploy . --env-file production.env")
    assert "application: production;" in person.run("site", "status").stderr
    person.sit_down()
    assert "Continue with production?" in person.run("site", "stop", FAILED).stderr
    assert person.team.site.containers.running("production")
    person.run("site", "stop", answer="y")


def test_an_older_record_with_its_folders_name_is_found_from_a_worktree(person: Person) -> None:
    person.write("blog")
    person.commit("blog", "blog-fix")
    person.as_before_0_11("blog", "deploy .")
    person.sit_down()
    assert "application: blog;" in person.run("blog-fix", "restart").stderr


@pytest.mark.parametrize("options", ["", "--name production"])
def test_a_mistaken_name_is_pointed_out_and_its_rollback_frees_the_staging_folder(person: Person, options: str) -> None:
    name = "production" if options else "blog"
    person.write("blog", name="blog")
    person.commit("blog", "blog-staging")
    person.sit_down()
    person.run("blog", f"deploy {options}")
    person.write("blog-staging", version=2, name="blog-staging")
    warning = person.run("blog-staging", f"deploy --name {name}").stderr
    assert f"application: {name};" in person.run("blog-staging", "status").stderr
    assert "names itself" not in person.run("blog-staging", f"deploy --name {name}").stderr
    person.run("blog-staging", f"rollback {name}")
    assert f"here it runs as {name}." in person.run("blog-staging", "stop", USAGE).stderr
    assert f"application: {name};" in person.run("blog", "restart").stderr
    assert f"names itself blog-staging, but {name} was deployed as the project blog" in warning


def test_a_project_that_was_deployed_before_it_had_a_repository_is_recognized(person: Person) -> None:
    person.write("code/blog")
    person.run("code/blog", "deploy .")
    person.write("code/wiki")
    person.commit("code", "fix")
    subprocess.run(["git", "clone", "code", "copy"], cwd=person.team.folder, check=True, capture_output=True)
    for checkout in ("fix", "copy", "code"):
        assert "new application" not in person.run(f"{checkout}/wiki", "plan", FAILED).stderr
        person.write(f"{checkout}/blog", name="journal")
        assert "deployed as blog (volumes: blog.media-dir)" in person.run(f"{checkout}/blog", "plan", FAILED).stderr
    person.run("code", "remove blog")
    assert "deployed as blog (removed;" in person.run("fix/blog", "plan", FAILED).stderr
