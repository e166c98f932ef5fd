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

install_loop predis-append-log apply_log_settings
