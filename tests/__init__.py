"""Tests that use a `hark` program from outside. See README.md."""
