"""The MQTT scenarios. `scene.py` says how they run."""
