"""The kit for tests with real processes. See ../README.md."""
