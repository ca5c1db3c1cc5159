"""The data of volumes on this machine: read, staged, replaced and backed up."""
