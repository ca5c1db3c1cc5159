"""The unit and the files of keepalived, which elects the holder of the floating address by VRRP, without the store.

It uses unicast, which works where multicast does not. Version 2 of VRRP is slower than 3, but its password keeps out
containers, which share their machine's address. Every agent can read that password.
"""

from __future__ import annotations

import shlex
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address, ip_network

from . import vacancy
from .address import Address
from .floating import Share
from .haproxy.listeners import ALIVE_PATH
from .haproxy.unit import DIRECTORY_VARIABLE, global_unit

PROGRAM = "keepalived"
CONFIG = "keepalived.conf"
PID_FILE = "keepalived.pid"
#: Files of the script that follows keepalived: the state of VRRP, one that exists until the command is next started,
#: and the command's last exit status since the state has changed.
STATE = "state"
DUE = "due"
RESULT = "result"
#: The administrator's command, and its latest output.
COMMAND = "command.sh"
OUTPUT = "command.log"
#: Seconds that the command may take, and before it is repeated after a failure.
COMMAND_S_MAX = 30
RETRY_S = 5
#: Files with the machine's uptime when the host process last ran, in seconds, and with the priority that follows.
HEARTBEAT = "heartbeat"
PRIORITY = "priority"
#: See :data:`.vacancy.CUT_OFF`.
CUT_OFF = vacancy.CUT_OFF
#: Seconds after which a silent host process counts as dead.  Not less than the lease of a planned restart.
SILENT_S_MAX = 60
_HEAD = "# Written by Argosy; changes are overwritten."
_SETTINGS = """\
TimeoutStartSec=infinity
TimeoutStopSec=10s
UMask=0077
NoNewPrivileges=yes
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW CAP_SETUID CAP_SETGID
ProtectSystem=full
ProtectHome=read-only"""


@dataclass(frozen=True, slots=True)
class Place:
    """What the files need to know of this machine."""

    directory: str
    http: Address
    interface: str  # of its own address
    peers: Mapping[str, str]  # the IP address of each machine that has one of the same family, by id
    devices: Mapping[str, str]  # the interface for each floating address
    #: keepalived 2.3 disables a script whose path leads through a symbolic link, which ``/bin`` usually is.
    bash: str = "/usr/bin/bash"


def unit_file(machine_metadata: Sequence[str], secret: str) -> str:
    """The file; the arguments have been checked."""
    folder = f"${{{DIRECTORY_VARIABLE}}}"
    paths = f"--use-file={folder}/{CONFIG} --pid={folder}/{PID_FILE} --vrrp_pid={folder}/vrrp.pid"
    start = f"ExecStart={PROGRAM} --vrrp --dont-fork --log-console --no-syslog {paths}"
    text = global_unit("Argosy floating address (keepalived)", start, _SETTINGS, machine_metadata)
    return f"{text}{secret and f'Secret={secret}'}\n"


def files(share: Share, place: Place) -> dict[str, str]:
    """All files, the configuration last."""
    variables = {"ARGOSY_FLOATING_ADDRESS": " ".join(share.floating.addresses), "ARGOSY_MACHINE_NAME": share.name}
    exports = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    return {
        "check.sh": _HEAD + _set_priority(share, place) + _check(share, place.http),
        "follow.sh": _FOLLOW,
        COMMAND: f"{exports}{share.floating.command}\n",
        CONFIG: _configuration(share, place),
    }


def _block(name: str, lines: Sequence[str]) -> str:
    return "".join([f"  {name} {{\n", *(f"    {line}\n" for line in lines), "  }\n"]) if lines else ""


def _configuration(share: Share, place: Place) -> str:
    own = place.peers[share.machine]
    password = share.floating.password
    others = sorted(address for machine, address in place.peers.items() if machine != share.machine)
    blocks = {
        "unicast_peer": others,
        "authentication": [] if ":" in own else ["auth_type PASS", f"auth_pass {password}"],  # IPv6 has none
        # Packets must list an address of their own family, on which all agree: a fixed one that leads nowhere.
        "virtual_ipaddress": ["fe80::112 dev lo" if ":" in own else "127.0.0.112 dev lo scope host"],
        "virtual_ipaddress_excluded": [f"{address} dev {device}" for address, device in place.devices.items()],
        "track_script": ["haproxy"],
        "track_file": ["standing weight 1"],
    }
    return f"""\
{_HEAD}
global_defs {{
  script_user root
  enable_script_security
  max_auto_priority -1
  vrrp_notify_fifo "{place.directory}/events"
  vrrp_notify_fifo_script "{place.bash} '{place.directory}/follow.sh'"
  fifo_write_vrrp_states_on_reload
}}
vrrp_script haproxy {{
  script "{place.bash} '{place.directory}/check.sh'"
  interval 1
  timeout 2
  fall 2
  rise 1
  init_fail
}}
track_file standing {{
  file "{place.directory}/{PRIORITY}"
}}
vrrp_instance ingress {{
  interface {place.interface}
  {"unicast" if others else "mcast"}_src_ip {own}
  virtual_router_id {zlib.crc32(password.encode()) % 255 + 1}
  # The tracked file is added to it.
  priority 1
  advert_int 1
  state BACKUP
  # After a partition, the holder that yields tells the other, which then announces the address again.
  higher_prio_send_advert
  garp_master_refresh 30
{"".join(_block(name, lines) for name, lines in blocks.items())}}}
"""


def _set_priority(share: Share, place: Place) -> str:
    """A machine with a live host process outranks all others, whose routes become outdated, unless it yields.

    Within each group the holder comes first, because every move breaks connections.  A machine that is cut
    off from its storage does not stand at all: keepalived takes -254 for a fault.
    """
    # A standby waits 3 s, and 4 ms for each point below 256: the first one takes over before the next does.
    ranks = sorted(share.floating.peers)
    standby = 124 - ranks.index(share.machine) * min(25, 124 // len(ranks))
    return f"""
cd "${{0%/*}}" || exit 1
read -r now _ </proc/uptime; read -r seen <{HEARTBEAT}; read -r state <{STATE}; read -r before <{PRIORITY}
[ "$state" = MASTER ] && priority=125 || priority={standby}
[ -n "$seen" ] && ((${{now%.*}} - seen <= {SILENT_S_MAX})) && ((priority += {0 if share.yields else 125}))
{vacancy.check_vacancy(place.devices, place.http.port, is_routed=bool(share.floating.command))}
[ "$priority" = "$before" ] || echo "$priority" >{PRIORITY}"""


def _check(share: Share, http: Address) -> str:
    host = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}.get(http.host, http.host)  # noqa: S104
    is_proxy = any(ip_address(host) in ip_network(addresses) for addresses in share.proxy_protocol)
    header = r"PROXY UNKNOWN\r\n" if is_proxy else ""
    return rf"""
exec 3<>/dev/tcp/{host}/{http.port} || exit 1
printf '{header}GET {ALIVE_PATH} HTTP/1.0\r\n\r\n' >&3
read -r _ status _ <&3 && [ "$status" = 200 ]
"""


_FOLLOW = f"""\
{_HEAD}
# Notes keepalived's events.  The command runs only when none is left, so that it acts on the latest state.
exec 3<"$1"
cd "${{1%/*}}" || exit 1
state=$(cat {STATE}) retry_at=0
while :; do
  if read -r -t 0.25 _ _ event _ <&3; then
    case $event in
      "$state") ;;
      MASTER_RX_LOWER_PRI) : >{DUE} ;;
      MASTER | BACKUP | FAULT | STOP)
        state=$event retry_at=0
        : >{DUE} >{RESULT}
        echo "$state" >{STATE} ;;
    esac
  elif [ $? -le 128 ]; then
    exit
  elif [ "$state" = MASTER ] && [ $SECONDS -ge $retry_at ] && [[ -e {DUE} || $(<{RESULT}) != 0 ]]; then
    rm -f {DUE}
    timeout --kill-after=1 {COMMAND_S_MAX} sh {COMMAND} 3<&- >{OUTPUT} 2>&1
    echo $? >{RESULT}
    retry_at=$((SECONDS + {RETRY_S}))
  fi
done
"""
