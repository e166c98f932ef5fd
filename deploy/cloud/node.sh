# shellcheck shell=bash
# Runs a node on a machine of its own, in any cloud. Needs docker, jq, openssl, IMAGE, the node's PREDIS_* variables, and the
# function read_secret, which prints the deployment's secret.json. STOP_SECONDS is the time that the node gets to save its
# keys. With LOG_GROUP, the containers' logs go to that group of CloudWatch Logs in CLOUDWATCH_REGION.
set -euo pipefail
umask 077
home=${NODE_HOME:-/var/lib/predis}
stop_seconds=${STOP_SECONDS:-120}
ADMIN_REJECTED=77

# Runs `predis ctl` as the admin or as_user, against this machine's node or the one at the address via.
ctl() {
    jq -r ".tokens.${as_user:-admin}.token" "$home/secret.json" |
        docker exec -i predis predis ctl --token-file /dev/stdin ${via:+--addr "$via"} "$@"
}

has_container() {
    docker container inspect "$1" >/dev/null 2>&1
}

run_container() {
    local logging=(--log-opt max-size=10m --log-opt max-file=5)
    # An outage of CloudWatch must not block the program that logs.
    [ -z "${LOG_GROUP:-}" ] || logging=(--log-driver awslogs --log-opt mode=non-blocking --log-opt "awslogs-group=$LOG_GROUP"
        --log-opt "awslogs-region=$CLOUDWATCH_REGION" --log-opt "awslogs-stream=$PREDIS_NAME/$1")
    docker run --name "$1" --detach --restart unless-stopped --read-only --cap-drop ALL --security-opt no-new-privileges \
        --user 65532:65532 "${logging[@]}" "${@:2}"
}

# Writes the part $2 of the secret in the file $1 to $home/$3. A container never sees a partial file.
extract() {
    local file=$home/$3
    mkdir -p "${file%/*}" && jq -er "$2" "$1" >"$file.new" && chown 65532:65532 "${file%/*}" "$file.new" &&
        mv "$file.new" "$file"
}

install_certificates() {
    local file
    for file in ca.crt server.crt server.key; do
        extract "$1" ".certs[\"$file\"]" "certs/$file" || return
    done
}

fetch_secret() {
    read_secret >"$home/secret.json"
}

# Starts the node, and verifies it.
start_node() {
    mkdir -p "$home/data"
    chown -R 65532:65532 "$home/data"
    retry fetch_secret
    install_certificates "$home/secret.json"
    extend_shutdown_timeout
    if ! has_container predis; then
        docker image inspect "$IMAGE" >/dev/null 2>&1 || retry docker pull "$IMAGE"
        prepare_gpu
        run_container predis --stop-timeout "$stop_seconds" "${gpu_flags[@]}" \
            --publish 6379-6380:6379-6380 --publish 7379:7379 --publish 9090:9090 \
            --volume "$home/certs:/certs:ro" --volume "$home/data:/data" --env-file <(settings) "$IMAGE"
    fi
    retry verify_node
}

verify_node() {
    local tokens=.tokens
    docker exec -i predis predis health </dev/null || return
    # Repeating a rotation that the cluster has completed would bring back tokens that were revoked since.
    if ctl whoami >/dev/null; then tokens='.tokens | del(.[].previous)'; fi
    jq "$tokens" "$home/secret.json" | finish || [ $? = "$ADMIN_REJECTED" ]
}

# Sets gpu_flags, which give the node its GPU, and let consumers share its socket and its IPC namespace.
prepare_gpu() {
    gpu_flags=()
    [ -n "${PREDIS_DEVICE:-}" ] || return 0
    gpu_flags=(--gpus=1)
    [ -n "${PREDIS_UNIXSOCKET:-}" ] || return 0
    mkdir -p "$home/socket"
    chown 65532:65532 "$home/socket"
    gpu_flags+=(--ipc shareable --shm-size "${PREDIS_RING_MEMORY:-1gb}" --volume "$home/socket:/run/predis")
    # An image without host_memory could fill the host with the GPU's share of the keys too.
    if [[ $(docker run --rm --network none "$IMAGE" server --help) != *--host-memory* ]]; then
        echo "warning: $IMAGE lacks the setting host_memory, so the GPU adds no capacity" >&2
        export PREDIS_MEMORY=$PREDIS_HOST_MEMORY
    fi
}

# When the machine shuts down, systemd would otherwise kill Docker before the node has saved its keys.
extend_shutdown_timeout() {
    install -D --mode 644 <(printf '[Service]\nTimeoutStopSec=%d\n' $((stop_seconds + 30))) \
        /etc/systemd/system/docker.service.d/predis.conf
    systemctl daemon-reload
}

# Gives the cluster the tokens on standard input, and checks it. An operator may have replaced tokens with `predis ctl`, which
# is no fault of this node. Returns ADMIN_REJECTED if that has happened to the admin's.
finish() {
    local tokens output status=0
    tokens=$(cat)
    output=$(docker exec -i predis predis deploy finish --timeout 20s ${PREDIS_DEVICE:+--gpu} \
        --overlap "$(jq '.admin.overlap_s // 86400' <<<"$tokens")s" < <(echo "$tokens") 2>&1) || status=1
    echo "$output"
    case $output in
    *WRONGPASS*) return 0 ;;
    *"rejected the admin token"*) return "$ADMIN_REJECTED" ;;
    *) return "$status" ;;
    esac
}

settings() {
    printf 'PREDIS_%s\n' LISTEN=0.0.0.0:6379 PROXY_LISTEN=0.0.0.0:6380 GRPC=0.0.0.0:7379 METRICS=0.0.0.0:9090 \
        TLS_AUTHORITY=/certs/ca.crt TLS_CERTIFICATE=/certs/server.crt TLS_KEY=/certs/server.key LOG_FORMAT=json \
        REQUIRE_AUTH=true "ADMIN_SHA256=$(jq -r .admin_sha256 "$home/secret.json")"
    env | grep ^PREDIS_
}

# Retries for ten minutes, because the bootstrap node may start last, and a new IAM role takes time to apply.
retry() {
    local end=$((SECONDS + 600))
    until "$@"; do
        ((SECONDS < end)) || return 1
        sleep 10
    done
}

# Installs and starts the systemd service $1, which runs the command $2 with this script's functions and settings.
install_service() {
    local name
    {
        echo 'set -o pipefail; umask 077'
        for name in home ADMIN_REJECTED IMAGE LOG_GROUP CLOUDWATCH_REGION STACK LEAVE_SECONDS AWS_DEFAULT_REGION "${!PREDIS_@}"; do
            declare -p "$name" 2>/dev/null || true
        done
        declare -f
        echo "$2"
    } >"/usr/local/sbin/$1"
    printf '%s\n' '[Service]' "ExecStart=/bin/bash /usr/local/sbin/$1" User=root Restart=on-failure RestartSec=10 '[Install]' \
        WantedBy=multi-user.target >"/etc/systemd/system/$1.service"
    systemctl enable --now "$1"
}

# Installs the service $1, which calls the function $2 once a minute.
install_loop() {
    install_service "$1" "while true; do $2; sleep 60; done"
}
