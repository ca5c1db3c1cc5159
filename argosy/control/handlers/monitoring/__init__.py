"""Commands that show what the cluster does and what is wrong with it, and that send alerts."""
