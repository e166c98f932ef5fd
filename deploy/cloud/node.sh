# shellcheck shell=bash
# A node on a machine of its own, in any cloud. Needs docker, jq, IMAGE and the node's PREDIS_* variables.
set -euo pipefail
umask 077
home=${NODE_HOME:-/var/lib/predis}

ctl() {
    jq -r .tokens.admin.token "$home/secret.json" | docker exec -i predis predis ctl --token-file /dev/stdin "$@"
}

# Reads the deployment's secret.json, starts the node, and checks it.
start_node() {
    mkdir -p "$home/certs" "$home/data"
    cat >"$home/secret.json"
    for file in ca.crt server.crt server.key; do
        jq -er --arg file "$file" '.certs[$file]' "$home/secret.json" >"$home/certs/$file"
    done
    chown -R 65532:65532 "$home/certs" "$home/data"
    if ! docker container inspect predis >/dev/null 2>&1; then
        docker image inspect "$IMAGE" >/dev/null 2>&1 || patiently docker pull "$IMAGE"
        docker run --detach --name predis --restart unless-stopped --stop-timeout 15 --read-only --cap-drop ALL \
            --security-opt no-new-privileges --log-opt max-size=10m --log-opt max-file=5 ${PREDIS_DEVICE:+--gpus=1} \
            --publish 6379-6380:6379-6380 --publish 7379:7379 --publish 9090:9090 \
            --volume "$home/certs:/certs:ro" --volume "$home/data:/data" --env-file <(settings) "$IMAGE"
    fi
    patiently finish
    start_datadog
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

# For ten minutes: the founder may be later than the others, and a new role takes its time to count.
patiently() {
    local end=$((SECONDS + 600))
    until "$@"; do
        ((SECONDS < end)) || return 1
        sleep 10
    done
}

start_datadog() {
    jq -er '"DD_API_KEY=" + (.datadog_key // empty)' "$home/secret.json" >"$home/datadog.env" || return 0
    jq -n '{instances: [{openmetrics_endpoint: "https://localhost:9090/metrics", metrics: ["predis_.*"],
        tls_ca_cert: "/ca.crt"}]}' >"$home/openmetrics.yaml"
    docker start datadog 2>/dev/null || docker run --detach --name datadog --restart unless-stopped --network host \
        --env-file "$home/datadog.env" --env "DD_HOSTNAME=$PREDIS_NAME" --volume "$home/certs/ca.crt:/ca.crt:ro" \
        --volume "$home/openmetrics.yaml:/etc/datadog-agent/conf.d/openmetrics.d/conf.yaml:ro" gcr.io/datadoghq/agent:7.69.0
}
