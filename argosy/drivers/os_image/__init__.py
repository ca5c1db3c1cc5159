"""Builds the bootable system image and its installer."""
