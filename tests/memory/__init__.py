"""Floods each collection of a node with 512 MiB to ten times its bound, beside a light client, and restarts the node."""
