#!/usr/bin/env bash
# Builds the emulated driver, libcuda.so.1 and libnvidia-ml.so.1, into a folder. cpp/faults.h lists its settings.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
. "$here/compile.sh"
out=${1:?usage: build.sh OUTDIR}
mkdir -p "$out"
work=$(mktemp -d "$out/build.XXXXXX")
trap 'rm -rf "$work"' EXIT

compile_kernels "$here/../cuda" "$work/kernels.o" -O2 -fsanitize=alignment
compile -O2 -c "$here/cpp/simt.cpp" -o "$work/simt.o"
# One unit, so that the standard headers are read once.
printf '#include "%s.cpp"\n' faults context ipc memory streams capture events modules errors |
    compile -O1 -I"$here/cpp" -x c++ -c - -o "$work/driver.o"
compile -shared "$work"/*.o -Wl,-soname,libcuda.so.1,-z,nodelete,-z,defs,-Bsymbolic -o "$work/libcuda.so.1"
compile -shared "$here/cpp/nvml.cpp" "$work/libcuda.so.1" -Wl,-soname,libnvidia-ml.so.1,-rpath,'$ORIGIN' \
    -o "$work/libnvidia-ml.so.1"

# Renamed into place, since a running process may have the old ones mapped.
mv -f "$work"/lib* "$out"
