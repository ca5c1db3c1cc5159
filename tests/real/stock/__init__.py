"""Stock Debian machines that a workstation reaches by ssh, and the tests that need them."""

from .site import StockSite, missing, stock_site

__all__ = ["StockSite", "missing", "stock_site"]
