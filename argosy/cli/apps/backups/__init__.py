"""The program that the services of ``app backup`` and ``app restore`` run, as a client of their machine's host."""
