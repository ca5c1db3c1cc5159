"""``python -m argosy`` is the command ``argosy``."""

from ._commands import argosy

if __name__ == "__main__":
    argosy()
