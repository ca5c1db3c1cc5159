"""The part of keepalived's check that keeps a machine which was cut off from taking an address that is in use.

Such a machine hears no VRRP, so it cannot tell whether it is the last survivor.  It asks the network instead, until it
has its lease again.  It uses ARP or NDP, which firewalls for IP do not drop.

A router that answers ARP for unused addresses keeps a survivor from taking the address.
"""

from __future__ import annotations

from collections.abc import Mapping

#: The file with the uptime when the container guard last refused traffic for lack of both the lease and the storage.
#: The host process removes it when it has the lease again.
CUT_OFF = "cut-off"
#: The file with the number of consecutive checks in which nobody has answered.
_SILENCES = "silences"
#: Checks without an answer after which the address counts as vacant.  One lost packet must not move it.
_SILENCES_MIN = 3


def check_vacancy(devices: Mapping[str, str], port: int, is_routed: bool) -> str:
    """Return lines of Bash that set ``priority`` to a fault while the machine must leave the addresses alone.

    ``devices`` has the interface of each address, and ``port`` is that of HAProxy.  ``is_routed``: a command moves the
    addresses at a provider, whose router answers every neighbor request or none.  The lines need the uptime in ``now``.
    """
    probes = [
        f"{_connect(address, port) if is_routed else _solicit(address, dev)} &" for address, dev in devices.items()
    ]
    return f"""\
if [ -e {CUT_OFF} ] && read -r cut <{CUT_OFF}; then
  silences=0
  [ -e {_SILENCES} ] && read -r silences <{_SILENCES}
  if ((${{now%.*}} - cut <= 1)) || [ -n "$({" ".join(probes)} wait)" ]; then
    silences=0
  else
    ((silences += 1))
  fi
  echo "$silences" >{_SILENCES}
  ((silences >= {_SILENCES_MIN})) || priority=-254
fi"""


def _solicit(address: str, device: str) -> str:
    """Return a command that prints something if the previous check's ARP or NDP request was answered, and sends one.

    Before version 5.16, ``ip`` cannot send the request, so a datagram to the discard port causes it.
    """
    entry = f"{address} dev {device}"
    request = f"ip neighbor replace {entry} use || echo >/dev/udp/{address}/9"
    return f"{{ ip neighbor show to {entry} nud reachable; ip neighbor delete {entry}; {request}; }} 2>/dev/null"


def _connect(address: str, port: int) -> str:
    """Return a command that prints something if another machine accepts a connection to the address."""
    is_foreign = f'[ -z "$(ip -oneline address show to {address})" ]'
    return f"{is_foreign} && timeout 0.8 bash -c ': <>/dev/tcp/{address}/{port} && echo answered' 2>/dev/null"
