"""Turns the labels of Traefik 2 and 3 into routes.  What is not understood may be a protection, and gives no route."""
