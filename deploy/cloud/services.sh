# shellcheck shell=bash
# shellcheck disable=SC2154 # node.sh sets home.
# Follows node.sh. Runs the trainer, the console and Datadog's agent, and applies a changed secret to the running machine.
# With TRAINER=no, this machine runs no trainer. With CLOUDWATCH_REGION, the console exports there by default.

start_services() {
    install_service_files
    start_trainer
    start_datadog
    install_loop predis-maintain maintain
}

maintain() {
    place_console
    refresh_secret
    if declare -F report_secret >/dev/null; then report_secret; fi
}

# Applies the secret if it has changed. The node and the services notice their new files by themselves.
refresh_secret() {
    local next=$home/next.json admin=
    read_secret >"$next" || return
    [ "$(<"$next")" != "$(<"$home/secret.json")" ] || return 0
    if ! has_valid_certificate "$next"; then
        echo "the secret is not applied, because its certificate is invalid" >&2
        return 1
    fi
    install_certificates "$next" || return
    # This machine knows best which tokens are being replaced, because it may have missed a version of the secret.
    ctl whoami >/dev/null || admin="admin"
    jq --slurpfile old "$home/secret.json" --arg keep "$admin" '.tokens | with_entries(.value.token as $new |
        if .key == $keep then . else .value.previous = ([$old[0].tokens[.key].token | select(. != $new)][0]) end)' \
        "$next" | finish || return
    mv "$next" "$home/secret.json"
    install_service_files || return
    echo "applied the changed secret"
    # The console reads its configuration only when it starts.
    remove_console
    place_console
}

# The node would reject invalid files too, but then could not start after a reboot.
has_valid_certificate() {
    openssl verify -CAfile <(jq -r '.certs["ca.crt"]' "$1") <(jq -r '.certs["server.crt"]' "$1") >/dev/null &&
        [ "$(jq -r '.certs["server.crt"]' "$1" | openssl x509 -noout -pubkey)" = \
            "$(jq -r '.certs["server.key"]' "$1" | openssl pkey -pubout)" ]
}

install_service_files() {
    local secret=$home/secret.json file
    extract "$secret" '.certs["ca.crt"]' trainer/ca.crt &&
        extract "$secret" '.tokens.trainer.token // ""' trainer/token &&
        extract "$secret" '.signing_key // ""' trainer/signing.key &&
        extract "$secret" '.certs["ca.crt"]' monitor/ca.crt &&
        extract "$secret" .tokens.monitor.token monitor/token || return
    mkdir -p "$home/console" "$home/history"
    chown 65532:65532 "$home/history"
    find "$home/console" -type f -delete
    extract "$secret" '""' console/ops.toml || return
    for file in $(jq -r '.console // {} | keys[] | select(test("^\\w[\\w.-]*$"))' "$secret"); do
        extract "$secret" ".console[\"$file\"]" "console/$file" || return
    done
    if [ -n "${CLOUDWATCH_REGION:-}" ] && ! grep -Eq '^\s*(\[\[\s*export\s*\]\]|export\s*=)' "$home/console/ops.toml"; then
        printf '[[export]]\nto = "cloudwatch"\ncredentials = "instance-role"\nregion = "%s"\n' "$CLOUDWATCH_REGION" \
            >>"$home/console/ops.toml"
    fi
}

# Any machine may be replaced, so each runs a trainer. The one that holds the lease is active.
start_trainer() {
    [ "${TRAINER:-yes}" = yes ] || return 0
    if ! jq -e .signing_key "$home/secret.json" >/dev/null; then
        echo "no trainer is started, because secret.json has no signing key"
        return 0
    fi
    has_container predis-trainer ||
        run_container predis-trainer --no-healthcheck --cpus 1 --memory 512m \
            --volume "$home/trainer:/trainer:ro" "$IMAGE" trainer --addr "$PREDIS_ADVERTISE:7379" \
            --tls-authority /trainer/ca.crt --token-file /trainer/token --key /trainer/signing.key
}

# Every console exports, so only the oldest member that is up runs one. Without a status, nothing changes.
place_console() {
    local oldest
    oldest=$(as_user=monitor ctl cluster status --json | jq -er '.nodes | map(select(.status == "up")) | min_by(.id).name') ||
        return
    if [ "$oldest" != "$PREDIS_NAME" ]; then
        remove_console
    elif ! has_container predis-console; then
        # The host's network keeps the console on loopback, and lets it get the machine's credentials for CloudWatch.
        run_container predis-console --no-healthcheck --cpus 1 --memory 512m --network host --workdir /console \
            --volume "$home/console:/console:ro" --volume "$home/monitor:/monitor:ro" --volume "$home/history:/history" \
            "$IMAGE" ops --addr "$PREDIS_ADVERTISE:7379" --tls-authority /monitor/ca.crt --token-file /monitor/token \
            --state /history/ops.json --config /console/ops.toml --every 15s
    fi
}

remove_console() {
    if has_container predis-console; then docker stop predis-console && docker rm predis-console; fi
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
