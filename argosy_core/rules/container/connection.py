"""Adds its networks, its name servers and its pod to the request that creates a container.  Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from ..network import isolation
from ..network.records import ENGINE_NETWORK, NetworkConfig
from ..network.resolv_conf import DNS_PORT, DOMAIN, NETWORKS_DOMAIN, ResolvConf
from ..store_endpoint import ENDPOINT
from ..unitfile.container import assembly, networks, pods
from ..unitfile.container.section import ContainerSpec
from ..unitfile.container.store_access import VARIABLE
from ..unitfile.spec import UnitSpec
from .arguments import ContainerRun, EngineNetwork, Networking, create_arguments

#: The fields of a request, and of its ``HostConfig``, that belong to the container which creates the network namespace.
_OF_HOLDER = ("Hostname", "Domainname", "MacAddress", "NetworkingConfig", "ExposedPorts")
_OPTIONS_OF_HOLDER = ("NetworkMode", "ExtraHosts", "Dns", "DnsSearch", "DnsOptions", "PortBindings")


def on_bridge(
    run: ContainerRun,
    spec: UnitSpec,
    address: str,
    container_range: str,
    conf: ResolvConf,
    engine_network: str = ENGINE_NETWORK,
) -> ContainerRun:
    """A container on the private network.

    It gets a resolv.conf of its own, and not its ContainerName=: the engine's name server would answer with the names
    of all containers on the bridge, whatever their networks.
    """
    options = dict(run.create["HostConfig"])
    mac = isolation.mac_address(address)
    options["NetworkMode"] = engine_network
    given = options.get("ExtraHosts", [])
    taken = {line.partition(":")[0].lower() for line in given}
    if run.create.get("Domainname"):  # a line of ours would hide the engine's, which has the full name
        taken.add(run.create.get("Hostname", "").lower())
    options["ExtraHosts"] = given + [f"{name}:{address}" for name in _own_names(spec) if name not in taken]
    servers, search, settings = (tuple(options.pop(key, ())) for key in ("Dns", "DnsSearch", "DnsOptions"))
    if set(search) - {"."} and _container(spec).private_networks:  # a wildcard there must not hide a service
        search = (NETWORKS_DOMAIN, *search)
    search = tuple(dict.fromkeys(domain for domain in search + conf.search if domain != "."))
    conf = ResolvConf(conf.servers or servers, search, conf.options + settings)
    options["Dns"] = list(conf.servers)  # for programs that ask the engine at 127.0.0.11
    endpoint = {"IPAMConfig": {"IPv4Address": address}, "MacAddress": mac}
    create = {**run.create, "HostConfig": options, "MacAddress": mac}
    create["NetworkingConfig"] = {"EndpointsConfig": {engine_network: endpoint}}
    networking = replace(
        run.networking,
        address=address,
        container_range=container_range,
        resolv_conf=conf.text(),
        engine_network=engine_network,
    )
    return replace(run, create=create, name="", networking=networking)


def may_change_routes(container: ContainerSpec) -> bool:
    """Whether a container has the capability that a VPN client needs."""
    return container.is_privileged or not {"CAP_NET_ADMIN", "ALL"}.isdisjoint(container.add_capabilities)


def with_routes(run: ContainerRun, spec: UnitSpec, config: NetworkConfig) -> ContainerRun:
    """Keep the private network outside a tunnel, as Compose keeps a project's subnet.  Any pod may have a tunnel."""
    container = _container(spec)
    if not container.is_pod and not may_change_routes(container):
        return run
    return replace(run, networking=replace(run.networking, routes=(config.container_range, config.service_range)))


def beside_resolver(
    bindings: Mapping[str, list[dict[str, str]]], addresses: Collection[str]
) -> dict[str, list[dict[str, str]]]:
    """A container's ``PortBindings``, with port 53 on each of these addresses instead of on all.

    The resolver has that port on the bridge, so the engine could not bind it on all addresses.
    """
    ipv4 = sorted(address for address in addresses if ":" not in address)
    ipv6 = ["::"] if len(ipv4) < len(addresses) else []  # the resolver has only IPv4
    instead = {"": ipv4 + ipv6, "0.0.0.0": ipv4}  # noqa: S104

    def narrowed(binding: dict[str, str]) -> list[dict[str, str]]:
        if binding["HostPort"] != str(DNS_PORT) or binding["HostIp"] not in instead:
            return [binding]
        return [{**binding, "HostIp": address} for address in instead[binding["HostIp"]]]

    return {port: [new for binding in given for new in narrowed(binding)] for port, given in bindings.items()}


def publishes_dns(run: ContainerRun) -> bool:
    """Whether a container publishes port 53."""
    bindings = run.create["HostConfig"].get("PortBindings", {}).values()
    return any(binding["HostPort"] == str(DNS_PORT) for given in bindings for binding in given)


def behind_seal(run: ContainerRun, service_range: str, resolver: str = "") -> ContainerRun:
    """Move the network settings of :func:`on_bridge` to the holder of a sealed container's namespace."""
    return _with_holder(run, replace(run.networking, service_range=service_range, sealed_resolver=resolver))


def with_store(run: ContainerRun) -> ContainerRun:
    """Move a container's network settings to a holder, so that the store listens there before the container starts."""
    names = (run.name,) if run.name else ()  # The engine's DNS knows only the holder.
    joined = tuple(replace(network, aliases=(*network.aliases, *names)) for network in run.networking.joined)
    unset = f"{VARIABLE}="  # A Compose file passes the variable on, and its author's shell did not have it.
    variables = [unset + ENDPOINT if entry == unset else entry for entry in run.create["Env"]]
    run = replace(run, create={**run.create, "Env": variables})
    return _with_holder(run, replace(run.networking, joined=joined, has_store=True))


def _with_holder(run: ContainerRun, networking: Networking) -> ContainerRun:
    sleeper = ContainerSpec(log_driver="none")
    pods.hold(sleeper, "")
    holder = create_arguments(sleeper, "", {}, {}, {})
    create = dict(run.create)
    options = dict(run.create["HostConfig"])
    holder |= {key: create.pop(key) for key in _OF_HOLDER if key in create}
    holder["HostConfig"] |= {key: options.pop(key) for key in _OPTIONS_OF_HOLDER if key in options}
    sysctls = options["Sysctls"] = dict(options.get("Sysctls", {}))
    holder["HostConfig"]["Sysctls"] = {key: sysctls.pop(key) for key in list(sysctls) if key.startswith("net.")}
    create["HostConfig"] = {**options, "NetworkMode": "none"}
    return replace(run, create=create, networking=replace(networking, holder=holder))


def _own_names(spec: UnitSpec) -> list[str]:
    """The names that lead a container to itself, so that its health check can use them before it is healthy."""
    aliases = [alias for network in _container(spec).private_networks for alias in network.aliases]
    return list(dict.fromkeys(aliases + _service(spec)))


def _service(spec: UnitSpec) -> list[str]:
    """The name of a unit's service, in both forms, if it is a host name."""
    name = spec.service.lower()
    return [name, f"{name}.{DOMAIN}"] if networks.ALIAS.fullmatch(name) else []


def in_engine(run: ContainerRun, spec: UnitSpec, conf: ResolvConf | None) -> ContainerRun:
    """A container in the networks of its machine's engine, which also stand in for those of ``.network`` files."""
    container = _container(spec)
    joined = [
        EngineNetwork(one.name, (*one.aliases, *_service(spec)) if one.has_names else (), True, one.is_internal)
        for one in container.private_networks
    ]
    if networks.has_engine_names(container):
        joined = [EngineNetwork(name, tuple(container.aliases)) for name in dict.fromkeys(container.networks)]
    options: dict[str, Any] = dict(run.create["HostConfig"])
    options |= conf.host_config(options) if conf is not None else {}
    name = "" if container.private_networks or container.is_pod else run.name
    networking = replace(run.networking, joined=tuple(joined))
    return replace(run, create={**run.create, "HostConfig": options}, name=name, networking=networking)


def in_pod(run: ContainerRun, spec: UnitSpec) -> ContainerRun:
    """A container in the namespaces of its pod, whose other containers know it by its name."""
    container = _container(spec)
    name = run.name or assembly.default_name(spec, is_pod=False)
    networking = Networking(pod=container.pod, name_in_pod=name if networks.ALIAS.fullmatch(name.lower()) else "")
    return replace(run, name="", networking=replace(networking, is_sealed=container.is_sealed))


def _container(spec: UnitSpec) -> ContainerSpec:
    assert spec.container is not None
    return spec.container
