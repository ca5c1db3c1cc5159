"""The commands that export the settings of the cluster, and that plan the steps to other settings."""
