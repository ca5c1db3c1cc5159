"""``on_partition``, ``lost_after`` and ``max_unavailable`` in a service's ``x-argosy``."""

from __future__ import annotations

from typing import Any

import pytest

from .projects import project, refusal, spec, volume

DATA = {"volumes": {"data": {}}}


@pytest.mark.parametrize(
    ("keys", "policy"),
    [
        ({"x-argosy": {"on_partition": "stop"}}, "stop"),
        ({"volumes": [volume("data")]}, "keep"),
        ({"volumes": [volume("data")], "x-argosy": {"on_partition": "stop"}}, "stop"),
    ],
)
def test_on_partition_replaces_the_default(keys: dict[str, Any], policy: str) -> None:
    assert spec(project({"web": keys}, **DATA)).on_partition == policy


@pytest.mark.parametrize("value", ["1m30s", 90])
def test_lost_after_is_a_duration(value: str | int) -> None:
    assert spec(project({"web": {"x-argosy": {"lost_after": value}}})).lost_after == 90


@pytest.mark.parametrize(("key", "accepted"), [("on_partition", "keep"), ("lost_after", "soon")])
def test_a_wrong_value_is_refused_at_its_key(key: str, accepted: str) -> None:
    text = refusal({"web": {"x-argosy": {key: "soon"}}})
    assert f"x-argosy.{key}" in text and accepted in text


def test_max_unavailable_is_a_number_of_replicas() -> None:
    service = {"deploy": {"replicas": 6}, "x-argosy": {"max_unavailable": 3}}
    assert spec(project({"web": service}), "web@1").max_unavailable == 3


def test_a_percentage_is_rounded_down_to_at_least_one() -> None:
    service = {"deploy": {"replicas": 6}, "x-argosy": {"max_unavailable": "10%"}}
    web = spec(project({"web": service}), "web@1")
    assert [web.unavailable_of(replicas) for replicas in (6, 19, 20, 99)] == [1, 1, 2, 9]


@pytest.mark.parametrize("value", ["0%", "101%", "2.5%", "%", "many"])
def test_a_wrong_percentage_is_refused_at_its_key(value: str) -> None:
    service = {"deploy": {"replicas": 6}, "x-argosy": {"max_unavailable": value}}
    assert "x-argosy.max_unavailable" in refusal({"web": service})
