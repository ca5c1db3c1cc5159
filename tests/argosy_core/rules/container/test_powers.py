"""Which containers have root's rights on their machines."""

import pytest

from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.container import keys, powers
from argosy_core.rules.unitfile.dialect import marked

ROOT = """
AddCapability=ALL
AddCapability=NET_ADMIN sys_admin
AddCapability=DAC_READ_SEARCH
PodmanArgs=--cap-add SYS_MODULE
AddDevice=/dev/sda
AddDevice=-/dev/dri/../nvme0n1:/dev/null
Volume=/:/host:ro
Volume=//etc/:/e:ro
Volume=/srv/../etc/cron.d:/c
Volume=/var/run/docker.sock:/var/run/docker.sock:ro
Volume=/srv/docker.sock:/s:ro,z
Volume=/var/lib:/l:ro
Volume=/home/jane:/h
Volume=/root/.ssh:/h:ro
Volume=/usr/bin:/b:ro,U
Mount=type=bind,source=/etc/systemd,target=/s
Volume=all.volume:/all|[Volume all.volume]|Device=/|Options=bind|Type=none
Volume=${DIR}:/d|[Service]|EnvironmentFile=/etc/dirs
Network=host
Pod=a.pod|[Pod a.pod]|Network=host
Unmask=all
SeccompProfile=unconfined
""".strip().splitlines()
CONTAINED = """
AddCapability=NET_ADMIN IPC_LOCK
AddDevice=/dev/net/tun
Volume=data:/data
Volume=/srv/media:/media
Volume=/var/lib/shop:/data:z
Volume=/root/shop/data:/data
Volume=/etc/localtime:/etc/localtime:ro
Volume=/run/shop:/run/shop|[Service]|RuntimeDirectory=shop
Volume=${STATE_DIRECTORY}:/data|[Service]|StateDirectory=shop
Volume=n.volume:/n|[Volume n.volume]|Device=:/export|Type=nfs
Network=host|DropCapability=NET_RAW
Pod=a.pod|[Pod a.pod]|Network=host.network
""".strip().splitlines()


def way(lines):
    text = marked("[Container]\nImage=x:1\n" + lines.replace("|", "\n") + "\n")
    return powers.way_to_machine(parser.load_shared("a.service", text).container)


def test_every_key_is_classified():
    assert powers.KEYS.keys() == {*keys.KEYS, *keys.IGNORED, *keys.TRANSLATED} - keys.REFUSED.keys()


@pytest.mark.parametrize("lines", ROOT)
def test_a_way_to_the_machine_is_found(lines):
    assert way(lines)


@pytest.mark.parametrize("lines", CONTAINED)
def test_data_and_ordinary_devices_leave_a_container_to_its_operator(lines):
    assert not way(lines)
