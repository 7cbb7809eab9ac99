"""The scenarios with Kafka clients. `suite.py` says how they run."""
