"""Tests of the MQTT door. See README.md."""
