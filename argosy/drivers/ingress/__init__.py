"""What talks to HAProxy and to ACME servers."""
