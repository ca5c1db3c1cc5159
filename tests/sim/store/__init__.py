"""The replicated store in the simulator, and the checkers that verify it."""
