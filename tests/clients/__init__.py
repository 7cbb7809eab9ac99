"""Tests of the Python and JavaScript clients. See README.md."""
