"""The combinations that have shown a fault."""

#: The combination that shows each situation in which Argosy has once failed its users. All run before each merge.
CASES = {
    "a closed port ends a move": "retirement-readme-never_listens",
    "a drain passes a crashing worker": "drain-worker-exits_after_5s",
    "healthy but unreachable": "release-fragile-other_port",
    "a migration is cut off": "release-readme-migrates",
    "a move races its database": "drain-fragile-no_fault",
    "the old version starts again": "release-readme-old_exits",
    "a release leaves a written file": "new_constraint-exclusive-no_fault",
    "a retirement waits with the site down": "retirement-proxy-exits_at_once",
    "an unhealthy service stops first": "release-fragile-old_fails_check",
    "a window with a sick dependency": "maintenance-replicas-sick_dependency",
    "yes despite a sick dependency": "power_cut-fragile-sick_dependency",
    "a release behind a proxy": "release-proxy-no_fault",
    "a conversion holds nothing": "volume_replicate-proxy-no_fault",
    "a crash with a volume of uploads": "release-proxy-exits_after_5s",
    "a release skips its migration": "release-replicas-no_fault",
    "a moved volume's machine is lost": "volume_move-proxy-destination_lost",
    "a migration waits for the old version": "release-readme-awaits_lock",
    "a drain cuts off a migration": "drained_release-proxy-migrates",
    "a drain starts an old replica": "drained_release-replicas-no_fault",
    "an idle pool keeps a site down": "release-proxy-idle_pool",
    "a release goes live on loopback": "release-unexposed-on_loopback",
    "a proxy meets both versions of a service that gains replicas": "new_replicas-unexposed-no_fault",
    "a proxy meets a new replica that crashes": "new_replicas-unexposed-exits_after_5s",
}
