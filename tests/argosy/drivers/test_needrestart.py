"""The part of needrestart's output that a machine in a container never shows."""

from __future__ import annotations

import pytest

from argosy.drivers.machine.needrestart import outdated_in


@pytest.mark.parametrize(("status", "is_old"), [(0, False), (1, False), (2, True), (3, True)])
def test_the_kernel_is_outdated_if_another_build_or_version_is_installed(status: int, is_old: bool) -> None:
    listing = f"NEEDRESTART-VER: 3.6\nNEEDRESTART-KCUR: 6.1.0-9-amd64\nNEEDRESTART-KSTA: {status}\n"
    assert ("kernel" in outdated_in(listing)) == is_old


def test_many_other_services_do_not_hide_docker() -> None:
    services = [*(f"api@{number}.service" for number in range(100)), "docker.service"]
    outdated = outdated_in("".join(f"NEEDRESTART-SVC: {service}\n" for service in services))
    assert outdated[0] == "docker.service" and len(outdated) == 21
