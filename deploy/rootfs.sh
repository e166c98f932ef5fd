#!/usr/bin/env bash
# Builds the image's root file system: the binary, the libraries that it and NVIDIA's driver load, and the public root CAs.
# usage: rootfs.sh PROGRAM FOLDER
set -euo pipefail
umask 022
program=${1:?the program} system=${2:?the folder}/system
mkdir -p "$system/usr/bin" "$system/etc" "$system/usr/share/doc" "$2/owned/data"
strip --strip-debug -o "$system/usr/bin/predis" "$program"
ln -sf predis "$system/usr/bin/redis-server"
mapfile -t libraries < <(ldd "$program" | grep -o '/[^ ]*')
libc=$(dirname "$(printf '%s\n' "${libraries[@]}" | grep /libc.so)")
cp --parents --dereference "${libraries[@]}" "$libc"/lib{dl.so.2,pthread.so.0,rt.so.1} "$system"
cp "$(dirname "${BASH_SOURCE[0]}")"/../{LICENSE,NOTICE} "$system/usr/share/doc"
cp --parents /usr/share/doc/{libc6,libgcc-s1}/copyright "$system" || echo "warning: the libraries' licences could not be copied into the image" >&2
echo 'hosts: files dns' >"$system/etc/nsswitch.conf"

# Exporters and webhooks verify their HTTPS endpoints against these. Debian and Red Hat keep them in different files.
for roots in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt; do
    if [ -s "$roots" ]; then
        install -D --mode 644 "$roots" "$system/etc/ssl/certs/ca-certificates.crt"
        exit
    fi
done
echo "error: this machine has no root CA certificates to put into the image: install ca-certificates" >&2
exit 1
