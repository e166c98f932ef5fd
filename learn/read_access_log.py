#!/usr/bin/env python3
"""Prints access logs of `predis collect` as one CSV. Needs the package cryptography.

    read_access_log.py KEY_FILE LOG...

As a module: `pandas.read_csv(io.StringIO(read(log, key_file)), dtype={"key": str})`.
"""

import gzip
import signal
import sys
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

MAGIC = b"PREDISA1"


def read(log: str | Path, key_file: str | Path) -> str:
    """Returns the CSV of one log, with its header."""
    data = Path(log).read_bytes()
    if not data.startswith(MAGIC) or len(data) < 36:
        raise ValueError(f"{log} is not a Predis access log")
    try:
        key = AESGCM(bytes.fromhex(Path(key_file).read_text(encoding="utf-8-sig")))
    except ValueError:
        raise ValueError(f"{key_file} must have a key of 64 hexadecimal digits") from None
    try:
        text = gzip.decompress(key.decrypt(data[8:20], data[20:], MAGIC)).decode()
    except InvalidTag:
        raise ValueError(f"{log} is damaged, or was written with another key than {key_file}") from None
    header, _, rows = text.partition("\n")
    # Older logs lack the last column. It is added, so that all logs fit under one header.
    return text if "keys_one_in" in header else f"{header},keys_one_in\n" + rows.replace("\n", ",\n")


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    try:
        for number, log in enumerate(sys.argv[2:]):
            text = read(log, sys.argv[1])
            sys.stdout.write(text.partition("\n")[2] if number else text)
    except (OSError, ValueError) as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
