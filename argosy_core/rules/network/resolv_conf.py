"""The settings of a DNS client (resolv.conf(5)): those of the machine, and those that its units get.

Units get no second name server. musl takes the first answer, and another machine does not know the client's networks.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

#: The domain of all services.
DOMAIN = "internal"
#: The search domain that has only the names in a client's own networks.  No service can have a name in it.
NETWORKS_DOMAIN = f"_argosy.{DOMAIN}"
DNS_PORT = 53
#: The C libraries ignore further servers.
SERVERS_MAX = 3


@dataclass(frozen=True, slots=True)
class ResolvConf:
    """The servers, search domains and options of a DNS client."""

    servers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    options: tuple[str, ...] = ()
    #: the engine's network modes in which a container can reach these servers
    modes: tuple[str, ...] = ("host", "default", "bridge")

    @classmethod
    def parse(cls, text: str) -> ResolvConf:
        """Read a resolv.conf; as in glibc, the last ``search`` or ``domain`` line counts."""
        servers: list[str] = []
        search: list[str] = []
        options: list[str] = []
        for line in text.splitlines():
            keyword, *words = line.partition("#")[0].partition(";")[0].split() or [""]
            if keyword == "nameserver":
                servers += words[:1]
            elif keyword in ("search", "domain"):
                search = [word for word in words if word != "."]
            elif keyword == "options":
                options += words
        return cls(tuple(servers[:SERVERS_MAX]), tuple(search), tuple(options))

    def through(self, resolver: str, has_docker0: bool = True) -> ResolvConf:
        """These settings for a client that asks Argosy's resolver at this address instead.

        The resolver does not serve the engine's default bridge if that has another name.
        """
        search = tuple(dict.fromkeys((DOMAIN, *self.search)))
        return ResolvConf((resolver,), search, self.options, self.modes if has_docker0 else ("host",))

    def text(self) -> str:
        """The content of a resolv.conf."""
        lists = (("search", self.search), ("options", self.options))
        lines = [f"nameserver {server}" for server in self.servers]
        lines += [f"{keyword} {' '.join(words)}" for keyword, words in lists if words]
        return "".join(f"{line}\n" for line in lines)

    def host_config(self, own: Mapping[str, object]) -> dict[str, list[str]]:
        """What to add to a container's ``HostConfig``, which is ``own`` so far.

        A container keeps the servers that its file names.  So does one in a network that somebody has created in the
        engine, which need not have a way to this machine.
        """
        if own.get("Dns") or own.get("NetworkMode", "default") not in self.modes:
            return {}
        wanted = {"Dns": list(self.servers), "DnsSearch": list(self.search)}
        return {key: value for key, value in wanted.items() if not own.get(key)}
