"""The combinations that have shown a fault, and those that still fail."""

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
    "a migration waits for the old version": "release-readme-awaits_lock",
}
#: The names of the combinations that are expected to fail, by cause.
FAILING = {
    "A closed port counts as ready after a while.": """
        drain-readme-never_listens drain-readme-retries maintenance-exclusive-never_listens
        maintenance-exclusive-retries maintenance-readme-never_listens maintenance-readme-retries
        new_constraint-readme-never_listens new_constraint-readme-retries new_database-readme-never_listens
        new_database-readme-retries new_port-exclusive-never_listens new_port-exclusive-retries
        new_volume-exclusive-never_listens new_volume-exclusive-retries new_volume-readme-never_listens
        new_volume-readme-retries release-exclusive-never_listens release-exclusive-retries
        rollback-exclusive-never_listens rollback-exclusive-retries
    """,
    "A crash is acted on too late.": """
        drain-proxy-exits_after_5s drain-worker-exits_at_once round-proxy-exits_after_5s round-worker-exits_after_5s
        round-worker-exits_at_once
    """,
    "A failed instance stays until a later deadline.": """
        rebalancing-proxy-never_listens rebalancing-proxy-retries rebalancing-readme-never_listens
        rebalancing-readme-retries restart-fragile-never_listens restart-fragile-retries restart-readme-never_listens
        restart-readme-retries restart-replicas-never_listens restart-replicas-retries
    """,
    "A hold waits for Docker's next check, or for a fixed time.": """
        drain-fragile-exits_after_5s drain-fragile-exits_at_once drain-fragile-never_listens drain-fragile-retries
        drain-proxy-leader_lost drain-proxy-no_fault drain-proxy-sick_dependency drain-readme-database_restarts
        drain-readme-exits_after_5s drain-readme-exits_at_once drain-readme-leader_lost drain-readme-no_fault
        drain-readme-old_exits drain-replicas-database_restarts drain-replicas-exits_after_5s
        drain-replicas-exits_at_once drain-replicas-leader_lost drain-replicas-never_listens drain-replicas-no_fault
        drain-replicas-old_exits drain-replicas-old_fails_check drain-replicas-retries
        retirement-fragile-exits_after_5s retirement-fragile-exits_at_once retirement-fragile-never_listens
        retirement-fragile-retries retirement-proxy-client_lost retirement-proxy-leader_lost retirement-proxy-no_fault
        retirement-readme-client_lost retirement-readme-database_restarts retirement-readme-exits_after_5s
        retirement-readme-exits_at_once retirement-readme-leader_lost retirement-readme-no_fault
        retirement-readme-old_exits retirement-replicas-client_lost retirement-replicas-database_restarts
        retirement-replicas-exits_after_5s retirement-replicas-exits_at_once retirement-replicas-leader_lost
        retirement-replicas-never_listens retirement-replicas-no_fault retirement-replicas-old_exits
        retirement-replicas-old_fails_check retirement-replicas-retries round-fragile-exits_after_5s
        round-fragile-exits_at_once round-fragile-never_listens round-fragile-retries round-proxy-client_lost
        round-proxy-leader_lost round-proxy-no_fault round-proxy-sick_dependency round-readme-client_lost
        round-readme-database_restarts round-readme-exits_after_5s round-readme-exits_at_once round-readme-leader_lost
        round-readme-never_listens round-readme-no_fault round-readme-old_exits round-readme-retries
        round-replicas-client_lost round-replicas-database_restarts round-replicas-exits_after_5s
        round-replicas-exits_at_once round-replicas-leader_lost round-replicas-never_listens round-replicas-no_fault
        round-replicas-old_exits round-replicas-old_fails_check round-replicas-retries volume_move-fragile-client_lost
        volume_move-fragile-leader_lost volume_move-fragile-no_fault volume_move-proxy-client_lost
        volume_move-proxy-leader_lost volume_move-proxy-no_fault volume_move-readme-client_lost
        volume_move-readme-leader_lost volume_move-readme-no_fault volume_move-replicas-client_lost
        volume_move-replicas-leader_lost volume_move-replicas-no_fault
    """,
    "A migration at the start is cut off, or counts as ready.": """
        maintenance-fragile-migrates maintenance-proxy-migrates maintenance-readme-migrates
        new_constraint-fragile-migrates new_constraint-proxy-migrates new_constraint-readme-migrates
        new_port-fragile-migrates new_port-proxy-migrates new_port-readme-migrates new_replicas-fragile-migrates
        new_replicas-proxy-migrates new_replicas-readme-migrates new_volume-fragile-migrates new_volume-proxy-migrates
        new_volume-readme-migrates release-fragile-migrates release-proxy-migrates release-readme-migrates
    """,
    "A move races its database.": """
        drain-fragile-client_lost drain-fragile-leader_lost drain-fragile-no_fault drain-fragile-old_exits
        drain-fragile-old_fails_check retirement-fragile-client_lost retirement-fragile-leader_lost
        retirement-fragile-no_fault retirement-fragile-old_exits retirement-fragile-old_fails_check
        round-fragile-client_lost round-fragile-leader_lost round-fragile-no_fault round-fragile-old_exits
        round-fragile-old_fails_check
    """,
    "A move whose destination is lost leaves the site down.": """
        drain-fragile-destination_lost drain-proxy-destination_lost drain-readme-destination_lost
        drain-replicas-destination_lost drain-worker-destination_lost retirement-fragile-destination_lost
        retirement-proxy-destination_lost retirement-readme-destination_lost retirement-replicas-destination_lost
        retirement-worker-destination_lost round-fragile-destination_lost round-proxy-destination_lost
        round-readme-destination_lost round-replicas-destination_lost round-worker-destination_lost
    """,
    "A move, a restart or a window does not monitor the new instance.": """
        drain-worker-exits_after_5s maintenance-replicas-exits_after_5s rebalancing-proxy-exits_after_5s
        rebalancing-worker-exits_after_5s restart-exclusive-exits_after_5s restart-worker-exits_after_5s
        restart-worker-exits_at_once
    """,
    "A passing check hides a closed port.": """
        drain-fragile-other_port drain-proxy-other_port drain-replicas-other_port maintenance-fragile-other_port
        maintenance-proxy-other_port maintenance-replicas-other_port new_constraint-fragile-other_port
        new_constraint-proxy-other_port new_constraint-replicas-other_port new_database-fragile-other_port
        new_database-proxy-other_port new_database-replicas-other_port new_database-worker-other_port
        new_port-fragile-other_port new_port-proxy-other_port new_port-replicas-other_port
        new_replicas-fragile-other_port new_replicas-proxy-other_port new_replicas-replicas-other_port
        new_volume-fragile-other_port new_volume-proxy-other_port new_volume-replicas-other_port
        rebalancing-fragile-other_port rebalancing-replicas-other_port release-fragile-other_port
        release-proxy-other_port release-replicas-other_port restart-fragile-other_port restart-proxy-other_port
        restart-replicas-other_port retirement-fragile-other_port retirement-proxy-other_port
        retirement-replicas-other_port rollback-fragile-other_port rollback-proxy-other_port
        rollback-replicas-other_port round-fragile-other_port round-proxy-other_port round-replicas-other_port
    """,
    "A release leaves a written file.": """
        new_constraint-exclusive-no_fault
    """,
    "A release that waits for a dependency names no remedy.": """
        new_port-proxy-sick_dependency new_replicas-fragile-sick_dependency new_replicas-worker-sick_dependency
        new_volume-fragile-sick_dependency new_volume-proxy-sick_dependency new_volume-replicas-sick_dependency
        new_volume-worker-sick_dependency release-proxy-sick_dependency release-worker-sick_dependency
        restart-fragile-sick_dependency restart-proxy-sick_dependency restart-replicas-sick_dependency
        restart-worker-sick_dependency
    """,
    "A renamed unit is not treated as a replacement.": """
        new_replicas-exclusive-client_lost new_replicas-exclusive-exits_after_5s new_replicas-exclusive-exits_at_once
        new_replicas-exclusive-leader_lost new_replicas-exclusive-never_listens new_replicas-exclusive-no_fault
        new_replicas-exclusive-retries new_replicas-fragile-exits_after_5s new_replicas-readme-exits_after_5s
        new_replicas-readme-never_listens new_replicas-readme-retries new_replicas-worker-exits_after_5s
    """,
    "A retirement has its own judgement of an arrival.": """
        retirement-proxy-exits_after_5s retirement-proxy-exits_at_once retirement-proxy-never_listens
        retirement-proxy-retries retirement-readme-never_listens retirement-readme-retries
        retirement-worker-exits_after_5s retirement-worker-exits_at_once
    """,
    "A service is stopped, or said to survive, although it could not start again.": """
        drain-fragile-sick_dependency maintenance-fragile-sick_dependency maintenance-proxy-sick_dependency
        maintenance-replicas-sick_dependency new_constraint-fragile-sick_dependency
        new_constraint-proxy-sick_dependency new_replicas-proxy-sick_dependency power_cut-fragile-sick_dependency
        retirement-fragile-sick_dependency round-fragile-sick_dependency
    """,
    "A volume does not return if its service fails on the next machine.": """
        volume_move-fragile-exits_after_5s volume_move-fragile-exits_at_once volume_move-fragile-never_listens
        volume_move-fragile-other_port volume_move-fragile-retries volume_move-proxy-exits_after_5s
        volume_move-proxy-exits_at_once volume_move-proxy-never_listens volume_move-proxy-other_port
        volume_move-proxy-retries volume_move-readme-exits_after_5s volume_move-readme-exits_at_once
        volume_move-readme-never_listens volume_move-readme-retries volume_move-replicas-exits_after_5s
        volume_move-replicas-exits_at_once volume_move-replicas-never_listens volume_move-replicas-other_port
        volume_move-replicas-retries volume_move-worker-exits_after_5s volume_move-worker-exits_at_once
        volume_move-worker-never_listens volume_move-worker-other_port volume_move-worker-retries
    """,
    "An interrupted drain or restart does not say that it goes on.": """
        drain-proxy-client_lost drain-readme-client_lost drain-replicas-client_lost drain-worker-client_lost
        restart-exclusive-client_lost restart-fragile-client_lost restart-proxy-client_lost restart-readme-client_lost
        restart-replicas-client_lost
    """,
    "An operation on a volume fails for a service that was unhealthy before.": """
        volume_move-fragile-sick_dependency volume_move-proxy-sick_dependency volume_move-replicas-sick_dependency
        volume_move-worker-sick_dependency volume_replicate-fragile-sick_dependency
        volume_replicate-proxy-sick_dependency volume_replicate-replicas-sick_dependency
        volume_replicate-worker-sick_dependency
    """,
    "An overlap that makes the site hang does not end.": """
        new_port-fragile-awaits_lock new_port-readme-awaits_lock new_replicas-fragile-awaits_lock
        new_replicas-readme-awaits_lock release-fragile-awaits_lock release-readme-awaits_lock
    """,
    "An unhealthy instance that serves is stopped first.": """
        new_port-fragile-old_fails_check release-fragile-old_fails_check restart-fragile-old_fails_check
        restart-replicas-old_fails_check rollback-fragile-old_fails_check
    """,
    "Requests fail after a power cut.": """
        power_cut-fragile-no_fault power_cut-proxy-no_fault power_cut-proxy-sick_dependency power_cut-readme-no_fault
        power_cut-replicas-no_fault power_cut-replicas-sick_dependency
    """,
    "The command does not name the cause.": """
        maintenance-exclusive-exits_at_once maintenance-proxy-exits_at_once maintenance-readme-exits_at_once
        maintenance-replicas-exits_at_once new_constraint-readme-exits_at_once new_constraint-replicas-exits_at_once
        new_database-worker-exits_at_once new_database-worker-never_listens new_database-worker-retries
        new_port-exclusive-exits_at_once new_port-readme-exits_at_once new_port-replicas-exits_at_once
        new_replicas-replicas-exits_at_once new_volume-exclusive-exits_at_once new_volume-readme-exits_at_once
        new_volume-replicas-exits_at_once release-exclusive-exits_at_once release-readme-exits_at_once
        release-replicas-exits_at_once restart-proxy-exits_after_5s restart-proxy-never_listens restart-proxy-retries
        restart-readme-exits_after_5s restart-readme-exits_at_once restart-replicas-exits_after_5s
        restart-replicas-exits_at_once rollback-exclusive-exits_at_once rollback-readme-exits_at_once
        rollback-replicas-exits_at_once
    """,
    "The old version starts again behind the new one.": """
        new_port-readme-old_exits new_port-replicas-old_exits new_replicas-readme-old_exits
        new_replicas-replicas-old_exits release-readme-old_exits release-replicas-old_exits rollback-readme-old_exits
        rollback-replicas-old_exits
    """,
    "The outage is understated.": """
        drain-proxy-never_listens drain-proxy-retries new_constraint-fragile-never_listens
        new_constraint-fragile-retries new_volume-fragile-never_listens new_volume-fragile-retries
        round-proxy-never_listens round-proxy-retries
    """,
    "Visitors are not held for a service behind the routed one.": """
        drain-proxy-database_restarts drain-proxy-exits_at_once drain-replicas-sick_dependency
        new_constraint-proxy-client_lost new_constraint-proxy-database_restarts new_constraint-proxy-exits_after_5s
        new_constraint-proxy-exits_at_once new_constraint-proxy-leader_lost new_constraint-proxy-never_listens
        new_constraint-proxy-no_fault new_constraint-proxy-retries new_database-fragile-client_lost
        new_database-fragile-exits_after_5s new_database-fragile-exits_at_once new_database-fragile-leader_lost
        new_database-fragile-never_listens new_database-fragile-no_fault new_database-fragile-retries
        new_database-fragile-sick_dependency new_database-proxy-client_lost new_database-proxy-exits_after_5s
        new_database-proxy-exits_at_once new_database-proxy-leader_lost new_database-proxy-never_listens
        new_database-proxy-no_fault new_database-proxy-retries new_database-proxy-sick_dependency
        new_database-readme-client_lost new_database-readme-exits_after_5s new_database-readme-exits_at_once
        new_database-readme-leader_lost new_database-readme-no_fault new_database-replicas-client_lost
        new_database-replicas-exits_after_5s new_database-replicas-exits_at_once new_database-replicas-leader_lost
        new_database-replicas-never_listens new_database-replicas-no_fault new_database-replicas-retries
        new_database-replicas-sick_dependency new_port-proxy-client_lost new_port-proxy-database_restarts
        new_port-proxy-exits_after_5s new_port-proxy-exits_at_once new_port-proxy-leader_lost
        new_port-proxy-never_listens new_port-proxy-no_fault new_port-proxy-retries new_replicas-proxy-client_lost
        new_replicas-proxy-database_restarts new_replicas-proxy-exits_after_5s new_replicas-proxy-exits_at_once
        new_replicas-proxy-leader_lost new_replicas-proxy-never_listens new_replicas-proxy-no_fault
        new_replicas-proxy-retries new_volume-proxy-client_lost new_volume-proxy-database_restarts
        new_volume-proxy-exits_after_5s new_volume-proxy-exits_at_once new_volume-proxy-leader_lost
        new_volume-proxy-never_listens new_volume-proxy-no_fault new_volume-proxy-retries release-proxy-client_lost
        release-proxy-database_restarts release-proxy-exits_after_5s release-proxy-exits_at_once
        release-proxy-leader_lost release-proxy-never_listens release-proxy-no_fault release-proxy-retries
        restart-proxy-database_restarts restart-proxy-leader_lost restart-proxy-no_fault
        retirement-proxy-database_restarts retirement-proxy-sick_dependency retirement-replicas-sick_dependency
        rollback-proxy-client_lost rollback-proxy-database_restarts rollback-proxy-exits_after_5s
        rollback-proxy-exits_at_once rollback-proxy-leader_lost rollback-proxy-never_listens rollback-proxy-no_fault
        rollback-proxy-retries round-proxy-database_restarts round-proxy-exits_at_once round-replicas-sick_dependency
        volume_replicate-fragile-client_lost volume_replicate-fragile-leader_lost volume_replicate-fragile-no_fault
        volume_replicate-proxy-client_lost volume_replicate-proxy-leader_lost volume_replicate-proxy-no_fault
        volume_replicate-readme-client_lost volume_replicate-readme-leader_lost volume_replicate-readme-no_fault
        volume_replicate-replicas-client_lost volume_replicate-replicas-leader_lost volume_replicate-replicas-no_fault
    """,
}
