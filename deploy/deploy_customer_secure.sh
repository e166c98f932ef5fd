#!/usr/bin/env bash
# Runs `predis deploy` with the given arguments. Set PREDIS to the binary's path if it is not on the PATH.
set -euo pipefail
predis=${PREDIS:-$(command -v predis || echo "$(dirname "${BASH_SOURCE[0]}")/../target/release/predis")}
if [ ! -x "$predis" ]; then
    echo "error: no predis binary at $predis: build it with cargo build --release, or set PREDIS" >&2
    exit 2
fi
exec "$predis" deploy "$@"
