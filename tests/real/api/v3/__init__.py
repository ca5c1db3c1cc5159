"""The v3 JSON API of three real peers, which all tests of this package share."""
