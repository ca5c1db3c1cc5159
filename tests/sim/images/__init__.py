"""Pushed images in a simulated cluster."""
