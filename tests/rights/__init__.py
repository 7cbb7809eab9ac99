"""Gives a user random rules, and compares what each door allows with a model of the manual."""
