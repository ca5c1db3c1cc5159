"""At a machine's own listeners, a container has the keys that it names, and none that others name."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ...waiting import wait_until
from ..cluster import STAYS
from ..network import images
from ..network.site import ENGINE, Site, missing

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(bool(missing()), reason=missing())]

READ = "wget -qO- $ARGOSY_ENDPOINT/v2/keys/pay/payout 2>&1"
UNIT = """[Container]
Image={image}
Exec=sh -c '{read} >/tmp/first; exec sleep infinity'
RunInit=yes
{container}
[X-Fleet]
MachineMetadata=number={number}
[X-Argosy]
{argosy}
"""
#: The machine and the network of each unit. Only the voter listens on Docker's bridge.
PLACES = {"voter": (1, "Network=host"), "agent": (2, "Network=host"), "bridged": (1, "")}


def start_voter(site: Site, *options: str) -> None:
    site.start(1, "--client", "docker0:4001", "--metadata", "number=1", *options)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    made = Site(tmp_path_factory.mktemp("named"), 2, ENGINE)
    try:
        made.open()
        start_voter(made, "--bootstrap")
        wait_until("the founder", lambda: made.voters() == 1)
        made.join(2, "agent", "--metadata", "number=2")
        wait_until("two machines", lambda: len(made.ready()) == 2)
        made.ok("kv", "put", "/pay/payout", "account-1")
        read = READ.replace("$", "$$")
        files = {
            f"{name}-{place}.container": UNIT.format(
                image=images.MUSL, read=read, container=network, number=number, argosy=f"{keys}\n{STAYS}"
            )
            for place, (number, network) in PLACES.items()
            for name, keys in (("pay", "Keys=/pay/ write"), ("other", ""))
        }
        made.submit(files)
        made.ok("unit", "start", *(name.removesuffix(".container") for name in files))
        yield made
    finally:
        made.stop()


def output(site: Site, unit: str, script: str) -> str:
    return wait_until(f"an answer in {unit}", lambda: site.inside(unit, "sh", "-c", script).stdout)


@pytest.mark.parametrize("place", PLACES)
def test_only_the_container_that_names_a_key_reads_it(site: Site, place: str) -> None:
    assert "account-1" in output(site, f"pay-{place}", "cat /tmp/first")
    assert "account-1" in output(site, f"pay-{place}", READ)
    assert "401" in output(site, f"other-{place}", READ)
    assert '"dir":true' in output(site, f"other-{place}", "wget -qO- $ARGOSY_ENDPOINT/v2/keys/")


def test_root_is_a_stranger_in_any_container(site: Site) -> None:
    url = "http://127.0.0.1:4001/v2/keys/pay/payout"
    assert "account-1" in site[1].ok("curl", "-s", "--noproxy", "*", url)
    refused = site[1].run("docker", "run", "--rm", "--network=host", "--pid=host", images.MUSL, "wget", "-qO-", url)
    assert "401" in refused.stderr


def test_a_new_host_process_knows_the_running_containers(site: Site) -> None:
    site.kill(1)
    start_voter(site)
    for place in PLACES:
        wait_until(f"the key in pay-{place}", lambda place=place: "account-1" in output(site, f"pay-{place}", READ))
    assert "401" in output(site, "other-voter", READ)
