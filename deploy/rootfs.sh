#!/usr/bin/env bash
# Builds the image's root file system: the binary, a shell for health checks, the libraries that they and NVIDIA's driver load,
# and the public root CAs.
# usage: rootfs.sh PROGRAM FOLDER
set -euo pipefail
umask 022
program=${1:?the program} system=${2:?the folder}/system
mkdir -p "$system"/{etc,tmp,usr/bin,usr/local,usr/share/doc} "$2/owned/data"
# A new volume gets this mode, so a container may run as any user.
chmod 1777 "$system/tmp" "$2/owned/data"
strip --strip-debug -o "$system/usr/bin/predis" "$program"
ln -sfn usr/bin "$system/bin"
ln -sfn ../bin "$system/usr/local/bin"
for name in redis-server redis-cli valkey-server valkey-cli docker-entrypoint.sh; do
    ln -sf predis "$system/usr/bin/$name"
done
# The health checks and start scripts that are written for Redis's image use these.
tools=(/bin/{sh,cat,grep,sed} /usr/bin/timeout)
cp --dereference "${tools[@]}" "$system/usr/bin"
mapfile -t libraries < <(ldd "$program" "${tools[@]}" | grep -oP '(?<=\s)/\S+' | sort -u)
libc=$(dirname "$(printf '%s\n' "${libraries[@]}" | grep /libc.so)")
cp --parents --dereference "${libraries[@]}" "$libc"/lib{dl.so.2,pthread.so.0,rt.so.1} "$system"
cp "$(dirname "${BASH_SOURCE[0]}")"/../{LICENSE,NOTICE} "$system/usr/share/doc"
cp --parents /usr/share/doc/{coreutils,dash,grep,libacl1,libc6,libgcc-s1,libpcre2-8-0,libselinux1,sed}/copyright "$system" ||
    echo "warning: the licences of the tools and libraries could not be copied into the image" >&2
echo 'hosts: files dns' >"$system/etc/nsswitch.conf"
# Compose files say `user: redis` or `user: valkey`.
for user in root:0 redis:999 valkey:999 predis:65532; do
    echo "${user%:*}:x:${user#*:}:${user#*:}::/data:/bin/sh"
    echo "${user%:*}:x:${user#*:}:" >&3
done >"$system/etc/passwd" 3>"$system/etc/group"

# Exporters and webhooks verify their HTTPS endpoints against these. Debian and Red Hat keep them in different files.
for roots in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt; do
    if [ -s "$roots" ]; then
        install -D --mode 644 "$roots" "$system/etc/ssl/certs/ca-certificates.crt"
        exit
    fi
done
echo "error: this machine has no root CA certificates to put into the image: install ca-certificates" >&2
exit 1
