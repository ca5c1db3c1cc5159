"""In the folder of a project, the ``app`` commands find the application and its previews."""

from __future__ import annotations

import shutil

import pytest

from argosy.cli.output import show

from .team import PREVIEW, Team

USAGE = 2


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(show, "is_for_person", lambda: True)


def here(team: Team, line: str, status: int = 0, folder: str = "shop") -> str:
    done = team.site.run("app", *line.split(), cwd=team.folder / folder)
    assert done.exit_code == status, done.output
    return done.output


@pytest.mark.usefixtures("terminal")
@pytest.mark.parametrize(("option", "name"), [("", "shop"), ("--preview pr-7", PREVIEW)])
def test_a_week_of_work_needs_no_name(team: Team, option: str, name: str) -> None:
    here(team, f"deploy {option}")
    team.write(2)
    here(team, f"deploy {option}")
    assert name in here(team, f"status {option}")
    here(team, f"logs web {option}")
    choice, _, releases = here(team, f"releases {option}").partition("\n")
    assert f"application: {name}; cluster:" in choice and releases == here(team, f"releases {name}")
    for line in ("restart web", "stop web", "start", "rollback"):
        assert f"application: {name}; cluster:" in here(team, f"{line} {option}")
    assert "app:1-good" in team.site.ask("unit.cat", {"unit": f"{name}-web.service"})


def test_a_script_reads_without_a_name_but_changes_nothing(team: Team) -> None:
    for line in ("status", "logs web", "releases", "routes", "previews"):
        here(team, line)
    for line in ("restart", "restart web", "rollback", "exec web -- true", "scale web=2", "maintenance on"):
        assert "only a terminal" in here(team, line, USAGE)
    here(team, "restart shop web")


@pytest.mark.usefixtures("terminal")
def test_the_loss_of_data_needs_the_name(team: Team) -> None:
    lines = ["rollback --data", "releases --keep 2", "backup --keep 1", "backup --keep-daily 0", "previews --off"]
    for line in (*lines, "cp compose.yaml web:/tmp"):
        assert "deletes or overwrites data" in here(team, line, USAGE)
    for line in ("remove --yes", "restore"):
        assert "Missing argument" in here(team, line, USAGE)


@pytest.mark.usefixtures("terminal")
def test_a_word_that_is_an_application_and_a_service_means_the_application(team: Team) -> None:
    shutil.copytree(team.folder / "shop", team.folder / "web")
    here(team, "deploy", folder="web")
    output = here(team, "stop web")
    assert "web-web" in output and "shop-web" not in output


@pytest.mark.usefixtures("terminal")
def test_a_change_needs_the_name_if_there_is_any_doubt(team: Team) -> None:
    shutil.copytree(team.folder / "shop", team.folder / "other/shop")
    (team.folder / "other/shop/compose.yaml").write_text("services: {blog: {image: r.test/blog}}")
    assert "another folder of this name" in here(team, "restart", USAGE, "other/shop")
    assert "put --preview before" in here(team, "exec web ls --preview pr-7", USAGE)
    team.write(1, {"x-argosy": {"cluster": "staging"}})
    assert "for the cluster staging" in here(team, "restart", USAGE)
    team.write(1)
    here(team, "deploy --name second")
    assert "runs as second, shop" in here(team, "restart", USAGE)
