#!/usr/bin/env bash
# `predis deploy` by another name, with the same arguments. PREDIS names the program where it is not on the PATH.
set -euo pipefail
predis=${PREDIS:-$(command -v predis || echo "$(dirname "${BASH_SOURCE[0]}")/../target/release/predis")}
if [ ! -x "$predis" ]; then
    echo "error: there is no program at $predis: build it by cargo build --release, or set PREDIS" >&2
    exit 2
fi
exec "$predis" deploy "$@"
