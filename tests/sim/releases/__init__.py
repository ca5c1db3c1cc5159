"""Releases of generated projects, with Compose as their judge. See "Generated releases" in tests/README.md."""
