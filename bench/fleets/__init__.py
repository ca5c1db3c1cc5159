"""The rows on large fleets, and the hollow machines with which one computer imitates them."""
