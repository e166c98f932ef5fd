"""The console, the exporters, incident detection and the rollback drill."""
