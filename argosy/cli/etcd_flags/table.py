"""Every flag of etcd 3.4, 3.5 and 3.6: it takes effect, or is harmless and noted in the log, or is refused.

A flag that takes effect is listed in the module that reads it.  Those that version 0.2.0 accepts are never refused.
"""

from __future__ import annotations

from . import api, history, logs, member, tls
from .values import Flag, Kind

TEXT = Kind.TEXT
BOOLEAN = Kind.BOOLEAN


def _alike(kind: Kind, names: str, meaning: str, default: str = "") -> list[Flag]:
    return [Flag(name, kind, default, meaning) for name in names.split()]


EFFECTIVE: tuple[Flag, ...] = (
    Flag("config-file", TEXT, "", "a YAML file with flags; the command line and the variables are then ignored"),
    *member.FLAGS,
    *history.FLAGS,
    *api.FLAGS,
    *tls.FLAGS,
    *logs.FLAGS,
)

_NO_BBOLT = "the store is in memory, and has no bbolt file"
_COMPARES = "members always compare hashes of their stores"
_LEASES = "a new leader gives every lease its full TTL again, so none ends early"
_NO_PROXY = "there is no proxy mode"
_NO_DISCOVERY = "there is no discovery; list the members in --initial-cluster"
_OBSOLETE = "etcd has ignored it since version 2"
_NO_TRACES = "no traces are sent"

#: Their values are not looked at.
HARMLESS: tuple[Flag, ...] = (
    *_alike(
        TEXT,
        "backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes "
        "compaction-batch-limit compaction-sleep-interval",
        _NO_BBOLT,
    ),
    *_alike(BOOLEAN, "memory-mlock stop-grpc-service-on-defrag txn-mode-write-with-shared-buffer", _NO_BBOLT),
    *_alike(TEXT, "wal-dir", "the log is kept in the data directory"),
    *_alike(TEXT, "max-snapshots max-wals", "files are removed as soon as a newer snapshot covers them"),
    *_alike(BOOLEAN, "unsafe-no-fsync", "writes are always synced"),
    *_alike(BOOLEAN, "initial-corrupt-check compact-hash-check-enabled", _COMPARES),
    *_alike(TEXT, "corrupt-check-time compact-hash-check-time", _COMPARES),
    *_alike(BOOLEAN, "enable-lease-checkpoint enable-lease-checkpoint-persist", _LEASES),
    *_alike(BOOLEAN, "pre-vote", "elections always begin with a pre-vote"),
    *_alike(BOOLEAN, "initial-election-tick-advance", "a member decides itself when its first election begins"),
    *_alike(BOOLEAN, "strict-reconfig-check", "changes of members are always checked"),
    *_alike(TEXT, "max-learners", "learners have no limit of their own"),
    *_alike(TEXT, "raft-read-timeout raft-write-timeout", "connections between members have their own timeouts"),
    *_alike(TEXT, "downgrade-check-time", "there is no downgrade to check"),
    *_alike(
        TEXT,
        "grpc-keepalive-interval grpc-keepalive-min-time grpc-keepalive-timeout",
        "no pings are sent, and those of clients are limited only against floods",
    ),
    *_alike(TEXT, "max-concurrent-streams", "a connection may have 10,000 streams"),
    *_alike(BOOLEAN, "socket-reuse-address", "SO_REUSEADDR is always set"),
    *_alike(BOOLEAN, "socket-reuse-port", "a port is never shared with another process"),
    *_alike(TEXT, "bcrypt-cost", "new passwords are hashed with scrypt"),
    *_alike(TEXT, "v2-deprecation enable-v2v3", "v2 and v3 share one keyspace"),
    *_alike(TEXT, "proxy", f"{_NO_PROXY}: this process is a member"),
    *_alike(
        TEXT,
        "proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout proxy-read-timeout",
        _NO_PROXY,
    ),
    *_alike(
        TEXT,
        "discovery-fallback discovery-proxy discovery-srv-name discovery-dial-timeout discovery-request-timeout "
        "discovery-keepalive-time discovery-keepalive-timeout discovery-cert discovery-key discovery-cacert "
        "discovery-user discovery-password",
        _NO_DISCOVERY,
    ),
    *_alike(BOOLEAN, "discovery-insecure-transport discovery-insecure-skip-tls-verify", _NO_DISCOVERY),
    *_alike(TEXT, "metrics", "all metrics are always served"),
    *_alike(BOOLEAN, "enable-pprof", "there are no profiles of Go"),
    *_alike(BOOLEAN, "enable-distributed-tracing", _NO_TRACES),
    *_alike(
        TEXT,
        "distributed-tracing-address distributed-tracing-service-name distributed-tracing-instance-id "
        "distributed-tracing-sampling-rate",
        _NO_TRACES,
    ),
    *_alike(TEXT, "logger log-package-levels", "there is one logger, with one level"),
    *_alike(TEXT, "warning-apply-duration warning-unary-request-duration", "slow requests show in the metrics"),
    *tls.HARMLESS,
    *_alike(TEXT, "feature-gates", "hashes of the store are always compared, and the other gates do not apply"),
    *_alike(BOOLEAN, "set-member-localaddr", "the kernel chooses the source address of connections to members"),
    # These halves of flags are no mistake here: a line wrap made version 0.2.0 accept them, so they stay accepted.
    *_alike(TEXT, "election-tick-advance min-time initial- grpc-keepalive- experimental-", "it is not a flag of etcd"),
    *_alike(
        TEXT,
        "cluster-active-size cluster-remove-delay cluster-sync-interval config max-result-buffer max-retry-attempts "
        "peer-election-timeout peer-heartbeat-interval retry-interval",
        _OBSOLETE,
    ),
    *_alike(BOOLEAN, "force snapshot v vv", _OBSOLETE),
)

#: Accepted only with their defaults.
REFUSED: tuple[Flag, ...] = (
    *_alike(TEXT, "discovery discovery-srv discovery-token discovery-endpoints", _NO_DISCOVERY),
)

FLAGS: dict[str, Flag] = {flag.name: flag for flag in (*EFFECTIVE, *HARMLESS, *REFUSED)}

#: Former names, with the present ones.
ALIASES: dict[str, str] = {
    "log-output": "log-outputs",
    **{
        f"experimental-{name}": name
        for name in (
            "backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes compact-hash-check-enabled "
            "compact-hash-check-time compaction-batch-limit compaction-sleep-interval corrupt-check-time "
            "distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate "
            "distributed-tracing-service-name downgrade-check-time enable-distributed-tracing enable-lease-checkpoint "
            "enable-lease-checkpoint-persist enable-v2v3 initial-corrupt-check max-learners memory-mlock "
            "peer-skip-client-san-verification set-member-localaddr snapshot-catchup-entries "
            "stop-grpc-service-on-defrag txn-mode-write-with-shared-buffer warning-apply-duration "
            "warning-unary-request-duration watch-progress-notify-interval"
        ).split()
    },
}
