"""The life cycle of units as real processes, on three machines that all tests of this package share."""
