"""Tests of what helps an operator from outside: notifications and shell completion."""
