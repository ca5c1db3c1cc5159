"""Creates hosts: a local cluster, or a machine that is installed over ssh or joins with a token."""
