"""Tests with real Kafka clients. See README.md."""
