"""The actor runtime on Pykka: mailboxes, supervision, timers, ports and the simulator."""
