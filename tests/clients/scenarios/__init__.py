"""The scenarios for the clients. `scene.py` says how they run."""
