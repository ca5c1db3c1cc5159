"""The throwaway service with which a machine tries what a real one needs.  Pure.

Its container is that of a pod, which needs no registry.  The host process answers on its port.
"""

from __future__ import annotations

from ipaddress import IPv4Network

from ..network.names_table import Instance, Service, ServicePort
from ..network.records import ENGINE_NETWORK, NetworkConfig
from ..network.resolv_conf import DOMAIN, ResolvConf
from ..unitfile import parser
from ..unitfile.container import pods
from ..unitfile.container.section import Publish
from . import connection
from .arguments import ContainerRun, run_arguments

#: The name of the service, which only its own machine knows.
NAME = "_self-test"
#: That name with a final dot, so that no search domain is tried.
HOST = f"{NAME}.{DOMAIN}."
PORT = 8080
#: The seconds after which a container ends whose host process has died.
_LIFE_S = 120


def container(
    unit: str, address: str, config: NetworkConfig, conf: ResolvConf, engine_network: str = ENGINE_NETWORK
) -> ContainerRun:
    """Return its container.  The published port makes the engine change its rules and start its proxy."""
    spec, _ = parser.load("argosy-self-test.service", f"[Container]\nImage={pods.IMAGE}\n")
    inner = spec.container
    assert inner is not None
    pods.hold(inner, "self-test")
    inner.entrypoint = ["/bin/sleep", str(_LIFE_S)]
    inner.publish = [Publish(PORT, address="127.0.0.1")]
    return connection.on_bridge(
        run_arguments(inner, unit, {}, {}, {}, {}), spec, address, config.container_range, conf, engine_network
    )


def service(machine: str, address: str, config: NetworkConfig) -> Service:
    """Return its entry in the machine's table.  The leader gives the last address of the range to no service."""
    instance = Instance(machine, address, (ServicePort("", "tcp", PORT, PORT),))
    return Service(str(IPv4Network(config.service_range)[-1]), (instance,))
