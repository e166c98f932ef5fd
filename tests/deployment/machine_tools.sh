#!/bin/bash
# Stands in for a machine's programs, by the name under which it is called. A container is a process on the machine's ADDRESS.
cd "$NODE_HOME" || exit

# Runs predis with the paths and the addresses of a container translated.
contained() {
    local words=("${@/#\/trainer/$NODE_HOME/trainer}")
    words=("${words[@]/#\/monitor/$NODE_HOME/monitor}")
    words=("${words[@]/#\/console/$NODE_HOME/console}")
    exec env -i "${variables[@]}" "$BINARY" "${words[@]/#\/history/$NODE_HOME/history}"
}

docker_run() {
    local name=$2
    if [ "$name" = predis ]; then
        sed "s#=0.0.0.0#=$ADDRESS#; s#=/certs#=$NODE_HOME/certs#" "${@: -2:1}" >predis.env
        printf '%s\n' "PREDIS_DATA_DIR=$NODE_HOME/data" PREDIS_PARTITIONS=16 >>predis.env
        mapfile -t variables <predis.env
        set -- server
    else
        until [ "$1" = trainer ] || [ "$1" = ops ]; do shift; done
        [ "$1" = trainer ] || set -- "$@" --listen "$ADDRESS:8889"
        # The default export is the file's last table. These lines point it at mocks, so that nothing reaches a real service.
        if [ "$1" = ops ] && grep -q '^to = "cloudwatch"' console/ops.toml; then
            cat "$CLOUD/cloudwatch.toml" >>console/ops.toml || return
        fi
    fi
    (cd console 2>/dev/null || true; contained "$@") </dev/null &>>"$NODE_HOME-$name.log" &
    echo $! >"$name.pid"
}

docker_exec() {
    mapfile -t variables <predis.env
    variables+=("PREDIS_ADDR=$ADDRESS:7379")
    [ "$1" != deploy ] || set -- "$@" --addr "$ADDRESS:7379" --proxy "$ADDRESS:6380" --metrics "$ADDRESS:9090"
    contained "$@"
}

variables=()
case "${0##*/} $1 $2" in
"docker container "*) test -e "$3.pid" ;;
"docker run "*) docker_run "${@:2}" ;;
"docker exec "*) docker_exec "${@:5}" ;;
"docker stop "*) kill "$(<"$2.pid")" && rm "$2.pid" && /bin/sleep 1 ;;
"systemctl enable --now") [ "$3" = docker ] || { bash "$3" </dev/null &>>"$NODE_HOME-$3.log" & } ;;
"sleep "*) exec /bin/sleep 2 ;;
"curl "*)
    case ${*: -1} in
    */instance-id | */availability-zone) basename "$NODE_HOME" ;;
    */target-lifecycle-state) if [ -e terminating ]; then echo Terminated; else echo InService; fi ;;
    esac
    ;;
"aws "*)
    echo "$*" >>calls
    case $2 in
    get-secret-value) cat "$CLOUD/secret" ;;
    get-parameter) readlink "$CLOUD/founder" ;;
    put-parameter) if [[ $4 = */founder ]]; then ln -s "${*: -1}" "$CLOUD/founder"; fi ;;
    describe-instances) jq -s '{Reservations: [{Instances: .}]}' "$CLOUD"/*.instance ;;
    describe-auto-scaling-groups) echo 3 ;;
    esac
    ;;
esac
