"""Commands that publish and roll out releases of the system image."""
