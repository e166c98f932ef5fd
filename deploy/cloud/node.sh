# shellcheck shell=bash
# Runs a node on a machine of its own, in any cloud. Needs docker, jq, IMAGE and the node's PREDIS_* variables.
# STOP_SECONDS is the time that the node gets to save its keys. With TRAINER=no, this machine runs no trainer.
set -euo pipefail
umask 077
home=${NODE_HOME:-/var/lib/predis}
stop_seconds=${STOP_SECONDS:-120}
hardened=(--detach --restart unless-stopped --read-only --cap-drop ALL --security-opt no-new-privileges
    --user 65532:65532 --log-opt max-size=10m --log-opt max-file=5)

ctl() {
    jq -r .tokens.admin.token "$home/secret.json" | docker exec -i predis predis ctl --token-file /dev/stdin "$@"
}

# Reads the deployment's secret.json from standard input, starts the node, and verifies it.
start_node() {
    mkdir -p "$home/certs" "$home/data"
    cat >"$home/secret.json"
    for file in ca.crt server.crt server.key; do
        jq -er --arg file "$file" '.certs[$file]' "$home/secret.json" >"$home/certs/$file"
    done
    chown -R 65532:65532 "$home/certs" "$home/data"
    extend_shutdown_timeout
    if ! docker container inspect predis >/dev/null 2>&1; then
        docker image inspect "$IMAGE" >/dev/null 2>&1 || retry docker pull "$IMAGE"
        prepare_gpu
        docker run --name predis "${hardened[@]}" --stop-timeout "$stop_seconds" "${gpu_flags[@]}" \
            --publish 6379-6380:6379-6380 --publish 7379:7379 --publish 9090:9090 \
            --volume "$home/certs:/certs:ro" --volume "$home/data:/data" --env-file <(settings) "$IMAGE"
    fi
    retry finish
    start_trainer
    start_datadog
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

finish() {
    jq .tokens "$home/secret.json" | docker exec -i predis predis deploy finish --timeout 50s ${PREDIS_DEVICE:+--gpu}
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

# Any machine may be replaced, so each runs a trainer. The one that holds the lease is active.
start_trainer() {
    [ "${TRAINER:-yes}" = yes ] || return 0
    if ! jq -e .signing_key "$home/secret.json" >/dev/null; then
        echo "no trainer is started, because secret.json has no signing key"
        return 0
    fi
    mkdir -p "$home/trainer"
    jq -r .signing_key "$home/secret.json" >"$home/trainer/signing.key"
    jq -er .tokens.trainer.token "$home/secret.json" >"$home/trainer/token"
    cp "$home/certs/ca.crt" "$home/trainer"
    chown -R 65532:65532 "$home/trainer"
    docker container inspect predis-trainer >/dev/null 2>&1 ||
        docker run --name predis-trainer "${hardened[@]}" --no-healthcheck --cpus 1 --memory 512m \
            --volume "$home/trainer:/trainer:ro" "$IMAGE" trainer --addr "$PREDIS_ADVERTISE:7379" \
            --tls-authority /trainer/ca.crt --token-file /trainer/token --key /trainer/signing.key
}

start_datadog() {
    jq -er 'select(.datadog_key) | "DD_API_KEY=\(.datadog_key)", "DD_SITE=\(.datadog_site // "datadoghq.com")"' \
        "$home/secret.json" >"$home/datadog.env" || return 0
    jq -n '{instances: [{openmetrics_endpoint: "https://localhost:9090/metrics", metrics: ["predis_.*"],
        tls_ca_cert: "/ca.crt"}]}' >"$home/openmetrics.yaml"
    docker start datadog 2>/dev/null || docker run --name datadog --detach --restart unless-stopped --network host \
        --env-file "$home/datadog.env" --env "DD_HOSTNAME=$PREDIS_NAME" --volume "$home/certs/ca.crt:/ca.crt:ro" \
        --volume "$home/openmetrics.yaml:/etc/datadog-agent/conf.d/openmetrics.d/conf.yaml:ro" gcr.io/datadoghq/agent:7.69.0
}
