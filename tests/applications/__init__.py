"""Real applications run through stalls, crashes and restarts, on Predis and on Valkey."""
