"""Units under a real systemd, in machines that the tests boot."""
