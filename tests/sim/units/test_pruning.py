"""``unit apply --prune`` destroys an application's own units, from any checkout, and never another's."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy.cli.units.origins import origin_of, repository_name
from argosy_core.rules.deploy.pruning import PLACE_CHARS_MAX
from kernel.errors import BadRequest

from ..shell import SERVICE, Shell, open_shell

FAST = "[X-Argosy]\nUpdate=monitor 100ms\n"


@pytest.fixture
def shell() -> Iterator[Shell]:
    with open_shell() as made:
        yield made


@pytest.fixture(autouse=True)
def _isolated_git(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path))


def git(folder: Path, *words: str | Path) -> None:
    who = ["-c", "user.name=a", "-c", "user.email=a@example.org"]
    subprocess.run(["git", *who, "-C", folder, *words], check=True, capture_output=True)


def write(root: Path, *units: str, version: int = 1) -> Path:
    """Make these the only files in ``root/deploy``."""
    (root / "deploy").mkdir(parents=True, exist_ok=True)
    for file in (root / "deploy").iterdir():
        file.unlink()
    for unit in units:
        replicas = "Replicas=2\n" if unit.endswith("@") else ""
        (root / "deploy" / f"{unit}.service").write_text(f"{SERVICE}Environment=V={version}\n{FAST}{replicas}")
    return root


def commit(root: Path, url: str = "") -> Path:
    """Make a repository; nothing is ever fetched from ``url``."""
    git(root, "init")
    git(root, "add", ".")
    git(root, "commit", "-m", root.name)
    if url:
        git(root, "remote", "add", "origin", url)
    return root


def prune(shell: Shell, root: Path, *more: str) -> str:
    return shell.ok("unit", "apply", "deploy/", "--prune", *more, cwd=root)


def assert_refused(shell: Shell, root: Path, unit: str, paths: tuple[str, ...] = ("deploy/",)) -> None:
    before = shell.ask("kv.ls", {"key": "/_argosy/units/"})["items"]
    for verb in ("plan", "apply"):
        refused = shell.run("unit", verb, *paths, "--prune", cwd=root)
        assert refused.exit_code == 2 and "--set" in refused.stderr and unit in refused.stderr, refused.output
    assert shell.ask("kv.ls", {"key": "/_argosy/units/"})["items"] == before


def apply_without_origin(shell: Shell, root: Path, group: str = "deploy", prune: bool = False) -> None:
    """Stores what version 0.2.0 stores: a set, and no origin."""
    files = [
        {"name": file.name, "content": file.read_text(), "path": str(file.relative_to(root))}
        for file in (root / "deploy").iterdir()
    ]
    shell.ask("unit.apply", {"files": files, "set": group, "prune": prune})


# -- other applications ---------------------------------------------------------------------------------


@pytest.mark.parametrize("has_git", [False, True])
@pytest.mark.parametrize("shared", [(), ("redis",)])
def test_a_folder_of_the_same_name_is_refused(
    shell: Shell, tmp_path: Path, has_git: bool, shared: tuple[str, ...]
) -> None:
    blog, billing = write(tmp_path / "blog", "blog", *shared), write(tmp_path / "billing", "billing", *shared)
    for root in (blog, billing) if has_git else ():
        commit(root)
    prune(shell, blog)
    assert_refused(shell, billing, "blog.service")
    prune(shell, billing, "--set", "billing")
    assert shell.units() == {"blog", "billing", *shared}


@pytest.mark.parametrize("more", [(), ("--set", "deploy")])
def test_another_repository_is_left_alone(shell: Shell, tmp_path: Path, more: tuple[str, ...]) -> None:
    """Also at the same path, as in the workspace of a CI runner."""
    for name in ("blog", "billing"):
        shutil.rmtree(tmp_path / "work", ignore_errors=True)
        root = commit(write(tmp_path / "work", name), f"https://git.example/acme/{name}")
        prune(shell, root, *(more if name == "billing" else ()))
    assert shell.units() == {"blog", "billing"}


def test_two_folders_of_one_repository_are_two_applications(shell: Shell, tmp_path: Path) -> None:
    blog, billing = write(tmp_path / "all" / "blog", "blog"), write(tmp_path / "all" / "billing", "billing")
    commit(tmp_path / "all", "https://git.example/acme/all")
    prune(shell, blog)
    prune(shell, billing)
    assert shell.units() == {"blog", "billing"}


def test_a_reused_path_is_not_enough(shell: Shell, tmp_path: Path) -> None:
    prune(shell, write(tmp_path, "blog"))
    assert_refused(shell, write(tmp_path, "billing"), "blog.service")


def test_a_reused_folder_that_git_does_not_track_is_not_enough(shell: Shell, tmp_path: Path) -> None:
    root = commit(write(tmp_path / "tools", "tool"), "https://git.example/tools")
    prune(shell, write(root / "build", "blog"))
    assert_refused(shell, write(root / "build", "billing"), "blog.service")


def test_a_unit_of_the_same_name_is_not_enough(shell: Shell, tmp_path: Path) -> None:
    prune(shell, write(tmp_path / "blog", "web", "comments"))
    assert_refused(shell, write(tmp_path / "billing", "web", version=2), "comments.service")


def test_an_identical_file_in_another_repository_is_not_enough(shell: Shell, tmp_path: Path) -> None:
    prune(shell, commit(write(tmp_path / "blog", "web", "comments"), "https://git.example/blog"))
    assert_refused(shell, commit(write(tmp_path / "billing", "web"), "https://git.example/billing"), "comments")


def test_applications_that_share_a_set_prune_their_own_units(shell: Shell, tmp_path: Path) -> None:
    shell.ok("unit", "apply", write(tmp_path / "blog", "blog", "redis") / "deploy")
    shell.ok("unit", "apply", write(tmp_path / "billing", "billing", "redis", "old") / "deploy")
    done = shell.run("unit", "apply", write(tmp_path / "billing", "billing", "redis") / "deploy", "--prune")
    assert done.exit_code == 0 and "blog.service (from " in done.stderr and "--set" in done.stderr
    assert shell.units() == {"blog", "billing", "redis"}


def test_files_that_are_applied_singly_do_not_prune_each_other(shell: Shell, tmp_path: Path) -> None:
    folder = commit(write(tmp_path / "all", "a", "b", "c"), "https://git.example/all") / "deploy"
    shell.ok("unit", "apply", "a.service", cwd=folder)
    assert_refused(shell, folder, "a.service", ("b.service",))
    shell.ok("unit", "apply", "b.service", "c.service", cwd=folder)
    shell.ok("unit", "apply", "b.service", "--prune", cwd=folder)
    assert shell.units() == {"a", "b"}


@pytest.mark.parametrize("has_git", [False, True])
def test_applying_a_shared_file_does_not_take_over_its_application(shell: Shell, tmp_path: Path, has_git: bool) -> None:
    blog, billing = write(tmp_path / "blog", "blog", "redis"), write(tmp_path / "billing", "redis")
    if has_git:
        commit(blog, "https://git.example/blog")
        commit(billing)
    prune(shell, blog)
    shell.ok("unit", "apply", "deploy", cwd=billing)
    done = shell.run("unit", "apply", "deploy", "--prune", cwd=write(billing, "redis", "billing"))
    assert "blog.service (from " in done.stderr and "blog" in shell.units()


@pytest.mark.parametrize("urls", [("", ""), ("https://git.example/blog", ""), ("", "https://git.example/billing")])
def test_a_repository_without_a_url_is_an_application_of_its_own(
    shell: Shell, tmp_path: Path, urls: tuple[str, str]
) -> None:
    prune(shell, commit(write(tmp_path / "blog", "blog", "redis"), urls[0]))
    assert_refused(shell, commit(write(tmp_path / "billing", "redis"), urls[1]), "blog.service")


def test_a_reused_path_and_a_shared_name_are_not_enough(shell: Shell, tmp_path: Path) -> None:
    prune(shell, write(tmp_path, "web", "comments"))
    assert_refused(shell, write(tmp_path, "web", "invoices", version=2), "comments.service")
    shell.ok("unit", "apply", "deploy", cwd=tmp_path)
    prune(shell, tmp_path)
    assert shell.units() == {"web", "comments", "invoices"}


@pytest.mark.parametrize("url", ["", "https://git.example/all"])
def test_a_folder_does_not_prune_one_that_was_applied_with_it(shell: Shell, tmp_path: Path, url: str) -> None:
    write(tmp_path / "all" / "a", "a", "old")
    write(tmp_path / "all" / "b", "b")
    root = commit(tmp_path / "all", url)
    prune(shell, root / "a")
    write(root / "a", "a")
    shell.ok("unit", "apply", "a/deploy", "b/deploy", cwd=root)
    prune(shell, root / "a")
    assert shell.units() == {"a", "b"}


def test_the_last_file_of_a_folder_does_not_prune_units_that_were_applied_singly(shell: Shell, tmp_path: Path) -> None:
    root = commit(write(tmp_path / "all", "a", "b", "c"), "https://git.example/all")
    shell.ok("unit", "apply", "deploy/a.service", "deploy/b.service", cwd=root)
    for unit in ("a", "c"):
        shell.ok("unit", "apply", f"deploy/{unit}.service", cwd=root)
    shell.ok("unit", "apply", "deploy/b.service", "--prune", cwd=write(root, "b", version=2))
    assert shell.units() == {"a", "b", "c"}


def test_lists_of_files_that_share_one_do_not_prune_each_other(shell: Shell, tmp_path: Path) -> None:
    folder = commit(write(tmp_path / "all", "a", "b", "redis"), "https://git.example/all") / "deploy"
    shell.ok("unit", "apply", "a.service", "redis.service", cwd=folder)
    assert_refused(shell, folder, "a.service", ("b.service", "redis.service"))


def test_a_template_takes_its_instances_along_but_not_those_of_other_sets(shell: Shell, tmp_path: Path) -> None:
    prune(shell, write(tmp_path / "blog", "blog", "job@"))
    shell.ok("unit", "start", "job@by-hand")
    prune(shell, write(tmp_path / "billing", "job@billing", version=2), "--set", "billing")
    prune(shell, write(tmp_path / "blog", "blog"))
    assert shell.units() == {"blog", "job@billing"}


# -- the same application -------------------------------------------------------------------------------


@pytest.mark.parametrize(("units", "version"), [(("web", "new"), 1), (("web",), 2)])
def test_a_path_prunes_if_one_file_is_unchanged_or_none_is_new(
    shell: Shell, tmp_path: Path, units: tuple[str, ...], version: int
) -> None:
    prune(shell, write(tmp_path, "web", "old"))
    assert "old.service" in prune(shell, write(tmp_path, *units, version=version))
    assert shell.units() == set(units)


@pytest.mark.parametrize("url", ["", "https://git.example/blog"])
@pytest.mark.parametrize("units", [("web",), ("web", "new")])
def test_all_files_of_a_tracked_folder_prune_like_the_folder(
    shell: Shell, tmp_path: Path, url: str, units: tuple[str, ...]
) -> None:
    root = commit(write(tmp_path / "blog", "web", "old"), url)
    shell.ok("unit", "apply", *root.glob("deploy/*.service"), "--prune")
    shell.ok("unit", "apply", *write(root, *units, version=2).glob("deploy/*.service"), "--prune")
    assert shell.units() == set(units)


@pytest.mark.parametrize("url", ["", "https://git.example/all"])
def test_a_tracked_folder_prunes_when_another_is_added(shell: Shell, tmp_path: Path, url: str) -> None:
    write(tmp_path / "all" / "a", "a", "old")
    write(tmp_path / "all" / "b", "b")
    root = commit(tmp_path / "all", url)
    shell.ok("unit", "apply", "a/deploy", "--prune", cwd=root)
    write(root / "a", "a")
    shell.ok("unit", "apply", "a/deploy", "b/deploy", "--prune", cwd=root)
    assert shell.units() == {"a", "b"}


@pytest.mark.parametrize("change", ["path", "url", "no git"])
def test_a_copy_of_a_local_repository_prunes(shell: Shell, tmp_path: Path, change: str) -> None:
    prune(shell, commit(write(tmp_path / "blog", "web", "old")))
    copy = write(shutil.copytree(tmp_path / "blog", tmp_path / "copy"), "web")
    if change == "url":
        git(copy, "remote", "add", "origin", "https://git.example/blog")
    elif change == "no git":
        shutil.rmtree(copy / ".git")
    prune(shell, copy)
    assert shell.units() == {"web"}


def test_a_copy_without_git_prunes(shell: Shell, tmp_path: Path) -> None:
    """Also what an earlier copy has left behind."""
    prune(shell, write(tmp_path / "1", "web", "older", "old"))
    shell.ok("unit", "apply", write(tmp_path / "2", "web", "old") / "deploy")
    prune(shell, write(tmp_path / "3", "web"))
    assert shell.units() == {"web"}


def test_a_checkout_of_the_same_repository_prunes_whatever_has_changed(shell: Shell, tmp_path: Path) -> None:
    prune(shell, commit(write(tmp_path / "1", "old"), "git@git.example:acme/blog.git"))
    prune(shell, commit(write(tmp_path / "2", "new"), "https://ci:hunter2@git.example/acme/blog"))
    assert shell.units() == {"new"}
    assert "hunter2" not in str(shell.ask("kv.ls", {"key": "/_argosy/"}))


@pytest.mark.parametrize("url", ["", "https://git.example/blog"])
def test_a_shallow_clone_of_a_local_repository_prunes(shell: Shell, tmp_path: Path, url: str) -> None:
    original = commit(write(tmp_path / "my blog", "old"), url)
    prune(shell, original)
    commit(write(original, "new"))
    git(tmp_path, "clone", "--depth", "1", original.as_uri(), "clone")
    prune(shell, tmp_path / "clone")
    assert shell.units() == {"new"}


def test_the_top_folder_of_a_checkout_may_have_any_name(shell: Shell, tmp_path: Path) -> None:
    for name in ("old", "new"):
        top = (write(tmp_path, name) / "deploy").rename(tmp_path / f"build-{name}")
        shell.ok("unit", "apply", commit(top, "https://git.example/blog"), "--prune")
    assert shell.units() == {"new"}


def test_a_named_set_is_pruned_from_anywhere(shell: Shell, tmp_path: Path) -> None:
    prune(shell, commit(write(tmp_path / "1", "old"), "https://git.example/one"), "--set", "shop")
    prune(shell, commit(write(tmp_path / "2", "new"), "https://git.example/two"), "--set", "shop")
    assert shell.units() == {"new"}


def test_the_remedy_that_a_refusal_names_works(shell: Shell, tmp_path: Path) -> None:
    prune(shell, write(tmp_path / "1", "old"))
    assert "'--set deploy'" in shell.run("unit", "apply", write(tmp_path / "2", "new") / "deploy", "--prune").stderr
    prune(shell, tmp_path / "2", "--set", "deploy")
    assert shell.units() == {"new"}


# -- version 0.2.0 --------------------------------------------------------------------------------------


def test_units_without_an_origin_are_pruned_if_they_were_created_with_all_the_files(
    shell: Shell, tmp_path: Path
) -> None:
    apply_without_origin(shell, write(tmp_path / "1", "web", "old", "job@"))
    prune(shell, commit(write(tmp_path / "2", "web"), "https://git.example/blog"))
    assert shell.units() == {"web"}


@pytest.mark.parametrize("shared", [(), ("redis",)])
def test_two_applications_without_origins_are_not_taken_for_one(
    shell: Shell, tmp_path: Path, shared: tuple[str, ...]
) -> None:
    apply_without_origin(shell, write(tmp_path / "blog", "blog", *shared))
    apply_without_origin(shell, write(tmp_path / "billing", "billing", *shared))
    assert_refused(shell, tmp_path / "billing", "blog.service")
    shell.ok("unit", "apply", tmp_path / "billing" / "deploy")
    assert_refused(shell, tmp_path / "billing", "blog.service")


def test_a_program_without_an_origin_prunes_only_what_is_certain(shell: Shell, tmp_path: Path) -> None:
    prune(shell, write(tmp_path / "blog", "blog", "old"))
    with pytest.raises(BadRequest, match=r"blog\.service.*--set"):
        apply_without_origin(shell, write(tmp_path / "billing", "billing"), prune=True)
    apply_without_origin(shell, write(tmp_path / "blog", "blog"), prune=True)
    for unit in ("first", "second"):
        apply_without_origin(shell, write(tmp_path / "billing", unit), "billing", prune=True)
    assert shell.units() == {"blog", "second"}


def test_a_program_without_an_origin_is_refused_if_its_set_may_be_a_folder(shell: Shell, tmp_path: Path) -> None:
    """``unit apply . --set shop`` sends the same as ``unit apply .`` in a folder called shop."""

    def apply(folder: str, version: int, *units: str) -> None:
        content = f"{SERVICE}Environment=V={version}\n{FAST}"
        files = [{"name": f"{unit}.service", "path": f"{folder}{unit}.service", "content": content} for unit in units]
        shell.ask("unit.apply", {"files": files, "set": "shop", "prune": True})

    apply("", 1, "web", "old")
    with pytest.raises(BadRequest, match=r"old\.service.*'--set shop' destroys them"):
        apply("", 2, "web")
    shell.ok("unit", "destroy", "old")
    apply("", 2, "web")
    apply("/srv/deploy/", 1, "other")
    assert shell.units() == {"other"}
    prune(shell, write(tmp_path, "new"), "--set", "shop")
    assert shell.units() == {"new"}


# -- origins --------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "url",
    [
        "https://git.example/acme/blog",
        "https://ci:p@ss@Git.Example:8443/acme/blog.git/",
        "https://git.example/acme/blog.git?token=secret",
        "ssh://git@git.example:2222/acme/blog.git",
        "git@git.example:acme/blog.git",
    ],
)
def test_the_urls_of_a_repository_give_one_name(url: str) -> None:
    assert repository_name(url) == "git.example/acme/blog"


def test_long_origins_are_shortened_and_stay_distinct(tmp_path: Path) -> None:
    files = [tmp_path / f"{number:03}.service" for number in range(100)]
    one, other = origin_of(files, False).place, origin_of(files[:-1], False).place
    assert one != other and len(one) == PLACE_CHARS_MAX


def test_without_git_a_checkout_is_a_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = commit(write(tmp_path / "blog", "blog")) / "deploy"
    assert origin_of([folder], False).kind == "local"
    monkeypatch.setenv("PATH", str(tmp_path))
    assert origin_of([folder], False).kind == "path"
