"""Commands that create, tend and remove clones of applications."""
