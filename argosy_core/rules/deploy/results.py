"""Words for the ways in which a unit can fail."""

#: What systemd's results of a failed unit mean.
RESULTS = {
    "exit-code": "it has failed",
    "signal": "it was killed",
    "timeout": "it took too long (see TimeoutStartSec=)",
    "unhealthy": "it was replaced for failing its health check",
    "oom-kill": "it ran out of memory",
    "resources": "it could not be started",
    "start-limit-hit": "it was started too often",
}
