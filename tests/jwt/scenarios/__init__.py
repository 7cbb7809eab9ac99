"""The scenarios with tokens. `scene.py` says how they run."""
