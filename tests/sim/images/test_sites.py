"""No site or provider has all copies of a pushed image."""

from __future__ import annotations

import pytest

from kernel.sim import Faults, World

from ..shell import _connected
from .yard import Yard


@pytest.mark.parametrize("label", ["site", "provider"])
def test_new_and_existing_images_get_a_copy_elsewhere(tmp_path, label):
    with World(1, Faults()) as world, _connected(Yard(world, tmp_path)) as yard:
        together = yard.push("old:1", b"base")["machines"]
        (apart,) = yard.machines.keys() - together
        for name in yard.machines:
            labels = {"site": name, label: "b" if name == apart else "a"}
            yard.ask("machine.metadata", {"machine": name, "metadata": labels})
        assert apart in yard.push("new:1", b"base", b"top")["machines"]
        yard.wait(lambda: all(apart in image["machines"] for image in yard.images()))
        assert sorted(len(image["machines"]) for image in yard.images()) == [2, 3]
