"""What everyday deployments print, and what their releases record."""
