"""The trainer and the console that are built into a standalone server."""
