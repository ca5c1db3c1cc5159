"""The test suite's own machinery: which tests run, in which order, and the record of a run."""
