"""Causes pass from a unit's state to its rollout, and records without one are judged by their sentences."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from argosy_core.rules.apps.records import Release
from argosy_core.rules.causes import Cause, cause_of_old_message, cause_of_pull, explained
from argosy_core.rules.deploy import rollout
from argosy_core.rules.deploy.census import Target
from argosy_core.rules.records import Move, RolloutPolicy, load_moves
from argosy_core.rules.records.rollouts import RolloutFailure, failure_in

NO_PLATFORM = (
    "no matching manifest for linux/arm64/v8 in the manifest list entries: no match for platform in manifest: not found"
)
DIGEST = "sha256:" + "a" * 64


@pytest.mark.parametrize(
    ("image", "answer", "cause"),
    [
        (f"r.test/web@{DIGEST}", "manifest unknown", Cause.IMAGE_DELETED),
        (f"r.test/web@{DIGEST}", "toomanyrequests", Cause.REGISTRY),
        (f"r.test/web@{DIGEST}", NO_PLATFORM, Cause.REGISTRY),
        ("r.test/web:1", "manifest unknown", Cause.REGISTRY),
        (f"argosy.localhost/web@{DIGEST}", "not found", Cause.REGISTRY),
    ],
)
def test_only_a_digest_that_its_registry_lacks_is_deleted(image, answer, cause):
    assert cause_of_pull(image, answer) is cause


def test_a_missing_platform_is_named():
    assert explained(NO_PLATFORM).startswith("it is not published for linux/arm64/v8; ")
    assert explained("manifest unknown") == "manifest unknown"


@pytest.mark.parametrize(
    ("reason", "cause"),
    [
        ("an operator asked for it", Cause.CANCELED),
        ("a.service: no machine can take it: it is being drained", Cause.PLACEMENT),
        ("a.service: image web:1 could not be pulled: timeout", Cause.REGISTRY),
        (f"a.service: image web@{DIGEST} could not be pulled: manifest unknown", Cause.IMAGE_DELETED),
        ("a.service: it has failed, exit status 1", Cause.APPLICATION),
    ],
)
def test_a_message_of_an_older_host_is_judged_by_its_words(reason, cause):
    assert cause_of_old_message(reason) is cause


def failed_rollout(**causes):
    record = rollout.begin("old", "new", list(causes), RolloutPolicy(parallel=2), 0.0)
    record = replace(record, changed=dict.fromkeys(causes, 0.0))
    targets = {name: Target("new", False, True, "it broke", cause=cause) for name, cause in causes.items()}
    return rollout.step(record, targets, 1.0).record


def test_a_rollout_keeps_the_cause_of_its_target_and_prefers_the_application():
    assert failure_in(failed_rollout(a=Cause.STORAGE)) == RolloutFailure(Cause.STORAGE, "it broke", "a")
    failure = failure_in(failed_rollout(a=Cause.REGISTRY, b=Cause.APPLICATION))
    assert (failure.cause, str(failure)) == (Cause.APPLICATION, "b: it broke; a: it broke")


def test_a_rollout_of_an_older_leader_still_names_its_target():
    record = replace(failed_rollout(a=Cause.STORAGE), failure=None)
    assert failure_in(record) == RolloutFailure(Cause.APPLICATION, "it broke", "a")


def test_a_move_is_judged_by_its_code_and_an_old_one_by_its_words():
    assert Move(1.0, "m1", "", "any words", "failed").is_failure
    assert not Move(1.0, "m1", "", "it failed there, says its drain", "drain").is_failure
    [old] = load_moves(b'[[1.0,"m1","m2","its machine was lost"]]')
    assert old.is_loss


def test_a_cause_of_a_later_version_is_unknown_and_rejects_no_image():
    stored = b'{"number":1,"who":"root","began":1.0,"changes":{},"failure":"too hot","cause":"overheating"}'
    release = Release.load(stored)
    assert release.cause is Cause.UNKNOWN and not release.cause.rejects_images and not release.is_canceled
    assert RolloutFailure.load(b'{"cause":"overheating","reason":"too hot"}').cause is Cause.UNKNOWN
