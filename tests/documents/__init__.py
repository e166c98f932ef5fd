"""The JSON type."""
