"""Two machines boot the image, and their containers reach each other by name over the kernel's WireGuard."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from ..real.cluster import STAYS
from ..real.network import images
from .fleet import Fleet
from .machine import SERVER, Rack

pytestmark = [pytest.mark.boots, pytest.mark.timeout(3600)]

UNIT = """\
[Container]
Image={image}
Exec=probe serve 80 {name}
[Service]
Restart=always
TimeoutStartSec=15min
[X-Fleet]
MachineID={machine}
[X-Argosy]
Service={name}
{more}
"""


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory, image: Path) -> Iterator[Fleet]:
    """A voter with the container ``web``, and an agent with ``db``; nobody has enabled the network."""
    with Rack.opened(tmp_path_factory.mktemp("rack")) as rack:
        (rack.folder / "www").mkdir()
        (rack.folder / "www" / "image.tar").write_bytes(images.archive(images.MUSL))
        rack.serve("busybox", "httpd", "-f", "-p", f"{SERVER}:80", "-h", str(rack.folder / "www"))
        made = Fleet(rack, image, (4, 5))  # on the first three, the engine does not start
        made.boot("agent")
        made.watch("both are ready", lambda: [row["state"] for row in made.json("machine", "list")] == ["ready"] * 2)
        for machine, name, more in zip(made.machines, ("web", "db"), ("Route=shop.test", ""), strict=True):
            machine.ssh(f"sudo docker import http://{SERVER}/image.tar {images.MUSL}")
            machine_id = made.json("machine", "show", machine.name)["id"]
            file = rack.folder / f"{name}.container"
            file.write_text(UNIT.format(image=images.MUSL, name=name, machine=machine_id, more=f"{STAYS}\n{more}"))
            made.insist("unit", "start", "--no-block", str(file))
        yield made


def test_a_container_reaches_another_by_name_over_the_kernels_wireguard(fleet: Fleet) -> None:
    first = fleet.machines[0]
    web = fleet.watch("web runs", lambda: first.ssh("sudo docker ps -qf label=argosy.unit=web.service").strip())
    answer = fleet.watch("db answers", lambda: first.ssh(f"sudo docker exec {web} probe get db 80"))
    address = first.ssh(
        f"sudo docker inspect -f '{{{{range .NetworkSettings.Networks}}}}{{{{.IPAddress}}}}{{{{end}}}}' {web}"
    )
    assert answer == f"db {address}"

    (link,) = first.ssh("ip -brief link show type wireguard").splitlines()  # that of wireguard-go has the type tun

    def received() -> int:
        return int(first.ssh(f"sudo wg show {link.split()[0]} transfer").split()[1])

    before = received()
    download = f"sudo docker exec {web} probe get db.internal 80 /bytes/1000000 | wc -c"
    fleet.watch("a download", lambda: first.ssh(download) == "1000000\n")
    assert received() - before > 1_000_000


def test_the_ingress_serves_a_container_of_another_machine(fleet: Fleet) -> None:
    second, authority = fleet.machines[1], fleet.rack.folder / "authority.pem"
    fleet.insist("ingress", "enable")
    authority.write_text(fleet.insist("certificate", "authority"))
    curl = (
        "curl",
        "-fsS",
        "-m60",
        "--noproxy",
        "*",
        "--cacert",
        str(authority),
        "--resolve",
        f"shop.test:443:{second.address}",
    )
    assert fleet.watch("the page", lambda: fleet.rack.run(*curl, "https://shop.test/")).startswith("web ")
    assert second.ssh("systemctl show --value -p LoadState haproxy") == "masked\n"
