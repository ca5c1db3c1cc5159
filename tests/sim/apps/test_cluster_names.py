"""A cluster has a name, and a project knows its cluster and its application."""

import json

import pytest

from .stories.desk import open_desk


@pytest.fixture
def desk(tmp_path):
    with open_desk(tmp_path) as made:
        yield made


def test_a_project_goes_only_to_the_cluster_that_it_names(desk):
    desk.edit("services:", "x-argosy: {cluster: production}\nservices:")
    assert "this one has no name" in desk.run("app deploy .", status=2)
    desk.run("cluster name staging")
    refusal = desk.run("app deploy .", status=2)
    assert "for the cluster production, but this is staging" in refusal and "'--cluster staging'" in refusal
    assert "but this is staging" in desk.run("app plan .", status=2)
    assert "--cluster names the cluster test" in desk.run("app deploy . --cluster test", status=2)
    assert "is empty" in desk.run("app deploy . --cluster=", status=2)
    assert desk.json("app list") == []
    assert desk.run("app deploy . --cluster staging").startswith("cluster: staging\n")
    assert desk.json("app deploy . --cluster any")["changes"] == 0

    desk.run("cluster name production")
    assert desk.run("app deploy .").startswith("cluster: production\n")
    assert desk.json("app status shop")["cluster"] == "production"
    desk.edit("production", '"${UNSET:-}"')
    assert "is empty" in desk.run("app deploy .", status=2)


def test_a_name_is_checked_and_a_settings_file_does_not_rename_a_cluster(desk):
    assert "lower-case" in desk.run("cluster name Staging", status=2)
    assert "reserved" in desk.run("cluster name any", status=2)
    desk.run("cluster name staging")
    (desk.folder / "settings.yaml").write_text("cluster: {name: production}")
    assert "but this is staging" in desk.run("cluster apply settings.yaml", status=2)
    assert desk.run("cluster name") == "staging\n"
    desk.run("cluster name --remove")
    assert desk.json("cluster name") == {"name": ""}


def test_the_folder_of_a_project_stands_for_its_application(desk, tmp_path):
    desk.edit("services:", "name: My_Store\nservices:")
    desk.run("app deploy .")
    desk.edit("light", '"${THEME:?}"')
    inner = desk.folder / "src"
    inner.mkdir()
    assert json.loads(desk.site.ok("app", "status", "--json", cwd=inner))["app"] == "my-store"
    choice = "argosy: application: my-store; cluster: on this machine\n"
    assert desk.run("app logs") == choice + desk.run("app logs my-store")
    assert desk.run("app logs web") == choice + desk.run("app logs my-store web")
    assert "unknown application blog" in desk.run("app logs blog", status=1)
    elsewhere = desk.site.run("app", "status", cwd=tmp_path)
    assert elsewhere.exit_code == 2 and "Missing argument 'APP'" in elsewhere.stderr
