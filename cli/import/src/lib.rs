//! Imports keys from a Redis server or an RDB file.
