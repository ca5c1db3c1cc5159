"""Commands that show and operate running applications."""
