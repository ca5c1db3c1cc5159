"""Commands that plan, check, begin and roll back the releases of applications."""
