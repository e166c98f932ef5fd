# shellcheck shell=bash
# Runs after auto-scaling.sh. `predis deploy` cannot reach the nodes, so it puts the settings of the append-only log into an
# SSM parameter. The first instance that finds them applies them, and deletes the parameter to confirm it.
apply_log_settings() {
    local name=/predis/$STACK/append-log assignments assignment
    assignments=$(aws ssm get-parameters --names "$name" --query 'Parameters[].Value' --output text) || return
    [ -n "$assignments" ] || return 0
    for assignment in ${assignments//,/ }; do
        # The right to write the parameter must not give access to other settings.
        [[ $assignment =~ ^append(only|fsync)=[a-z]+$ ]] || return
        ctl config set "${assignment%=*}" "${assignment#*=}" || return
    done
    aws ssm delete-parameter --name "$name"
}

{
    # shellcheck disable=SC2154 # node.sh sets home.
    declare -p home STACK AWS_DEFAULT_REGION
    declare -f ctl apply_log_settings
    echo 'while sleep 60; do apply_log_settings; done'
} >/usr/local/sbin/predis-append-log
printf '%s\n' '[Service]' 'ExecStart=/bin/bash /usr/local/sbin/predis-append-log' Nice=19 '[Install]' \
    WantedBy=multi-user.target >/etc/systemd/system/predis-append-log.service
systemctl enable --now predis-append-log
