"""The well-known ports of databases and brokers, which are rarely meant to be public."""

from __future__ import annotations

BYPASS = "Docker's published ports bypass the machine's firewall, including ufw"
_PROGRAMS = {
    1433: "SQL Server",
    2379: "etcd",
    3306: "MySQL",
    5432: "PostgreSQL",
    5672: "RabbitMQ",
    5984: "CouchDB",
    6379: "Redis",
    9042: "Cassandra",
    9200: "Elasticsearch",
    11211: "Memcached",
    27017: "MongoDB",
}
#: Only Memcached also serves its data over UDP.
_UDP_PORTS = (11211,)
#: The usual ports of PgBouncer and ProxySQL.
_POOLERS = (6432, 6033)


def is_database_port(port: int) -> bool:
    """Return whether a database, a broker or a pooler usually listens on a TCP port."""
    return port in _PROGRAMS or port in _POOLERS


def exposed_database(address: str, container_port: int, protocol: str = "tcp") -> str:
    """The program behind a published port; empty if it is unknown, or if the user has chosen an address."""
    if protocol != "tcp" and container_port not in _UDP_PORTS:
        return ""
    return "" if address else _PROGRAMS.get(container_port, "")
