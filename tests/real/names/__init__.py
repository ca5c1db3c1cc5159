"""The resolver as a process, alone and in a local cluster."""
