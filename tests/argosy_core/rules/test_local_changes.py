"""The choice between the local and the live version of each file, in trees of any shape."""

from __future__ import annotations

import random

import pytest

from argosy_core.rules.files import local_changes, sync
from argosy_core.rules.files.local_changes import Action, Leaves, Policy, Selection, Standing
from argosy_core.rules.files.sync import Kind, Node


def leaves(files: dict[str, str | Kind]) -> Leaves:
    found = {}
    for path, value in files.items():
        name = path.rpartition("/")[2].encode()
        found[path.encode()] = (
            Node(name, value) if isinstance(value, Kind) else sync.leaf(name, Kind.FILE, value.encode())
        )
    return found


def select(local: Leaves, live: Leaves, standing: Standing, policy: Policy = Policy.ASK) -> Selection:
    return local_changes.select(local_changes.tree_of(local, []), live, dict.fromkeys(local | live, standing), policy)


def random_leaves(rng: random.Random, depth: int = 0) -> dict[str, str | Kind]:
    files: dict[str, str | Kind] = {}
    for name in rng.sample("abc", rng.randint(1, 3)):
        if depth < 2 and rng.random() < 0.4:
            files |= {f"{name}/{path}": value for path, value in random_leaves(rng, depth + 1).items()}
        else:
            files[name] = rng.choice("12")
    return files


def test_tracked_files_all_arrive_and_declined_ones_leave_the_live_tree_as_it_is() -> None:
    rng = random.Random(1)
    for _ in range(300):
        local = leaves(random_leaves(rng))
        live = leaves(random_leaves(rng))
        assert select(local, live, Standing.TRACKED, Policy.KEEP_LIVE) == Selection(local)
        for standing in (Standing.IGNORED, Standing.UNKNOWN):
            assert select(local, live, standing, Policy.KEEP_LIVE).leaves == live
        accepted = select(local, live, Standing.IGNORED)
        assert local.items() <= accepted.leaves.items()
        assert local_changes.leaves_of(local_changes.tree_of(accepted.leaves, [])) == accepted.leaves


def test_a_file_whose_place_an_accepted_folder_takes_is_listed() -> None:
    selection = select(leaves({"a/b": "1"}), leaves({"a": "1"}), Standing.IGNORED)
    assert (selection.doubtful, selection.absent) == ({b"a/b": Action.ADD, b"a": Action.DELETE}, [])


def test_an_added_folder_never_replaces_a_file_that_is_kept() -> None:
    live = leaves({"a": "1"})
    assert select(leaves({"a/b": "1"}), live, Standing.WITHOUT_GIT, Policy.KEEP_LIVE).leaves == live


@pytest.mark.parametrize("standing", [Standing.IGNORED, Standing.WITHOUT_GIT])
def test_a_folder_that_grows_too_large_is_no_change_but_its_return_may_be_one(standing: Standing) -> None:
    omitted = leaves({"media": Kind.OMITTED})
    assert select(omitted, leaves({"media/a": "1"}), standing) == Selection(omitted)
    assert select(leaves({"media/a": "1"}), omitted, standing).doubtful == {b"media/a": Action.REPLACE}


def test_an_edit_of_a_file_that_git_neither_tracks_nor_ignores_needs_a_decision() -> None:
    selection = select(leaves({"a": "2", "new": "1"}), leaves({"a": "1", "gone": "1"}), Standing.UNTRACKED)
    assert selection.doubtful == {b"a": Action.REPLACE}


def test_live_files_that_do_not_fit_beside_the_local_ones_are_left_to_the_volume() -> None:
    large = "x" * (sync.TREE_BYTES_MAX * 2 // 3)
    local = leaves({"new": large})
    both = local | leaves({"old": large})
    assert local_changes.within_limits(both, local_changes.tree_of(local, [])) == local | leaves({"old": Kind.OMITTED})
