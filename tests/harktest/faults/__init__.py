"""Faults of networks, disks and memory. `Node` itself has the signals."""
