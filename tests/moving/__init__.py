"""Moves data between Predis and Redis or Valkey, by their files and by replication."""
