"""The inventory of Argosy's public interface, what collects it from the code, and its tests (docs/reference/interface.md)."""
