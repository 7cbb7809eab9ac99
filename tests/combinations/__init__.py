"""Runs random histories of all operations against three nodes, and compares every answer with a model. See README.md."""
