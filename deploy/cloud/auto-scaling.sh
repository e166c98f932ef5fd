# shellcheck shell=bash
# Runs after node.sh on an instance of the stack STACK. It joins the cluster, signals CloudFormation, and leaves the cluster
# before the instance is terminated, which may take LEAVE_SECONDS.
metadata() {
    local service=http://169.254.169.254/latest token
    token=$(curl -fsS -X PUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 60' $service/api/token)
    curl -fsS -H "X-aws-ec2-metadata-token: $token" "$service/meta-data/$1"
}

signal() {
    # This fails for an instance that auto-scaling has added, because no stack operation waits for it.
    aws cloudformation signal-resource --stack-name "$STACK" --logical-resource-id Nodes --unique-id "$PREDIS_NAME" \
        --status "$1" || true
}

# Uses EC2's private DNS names, which the certificate covers. In a VPC with a custom domain, the host name differs.
find_members() {
    local members
    members=$(aws ec2 describe-instances --output json \
        --filters "Name=tag:aws:autoscaling:groupName,Values=$STACK" Name=instance-state-name,Values=pending,running |
        jq '[.Reservations[].Instances[] | select(.PrivateDnsName != "")]') || return
    PREDIS_JOIN=$(jq -r 'map(.PrivateDnsName + ":7379") | join(",")' <<<"$members")
    PREDIS_ADVERTISE=$(jq -er --arg id "$PREDIS_NAME" '.[] | select(.InstanceId == $id).PrivateDnsName' <<<"$members")
}

leave_on_termination() {
    until [ "$(metadata autoscaling/target-lifecycle-state)" = Terminated ]; do sleep 5; done
    # When the stack is deleted, no node remains to receive the keys.
    [ "$(aws autoscaling describe-auto-scaling-groups --auto-scaling-group-names "$STACK" \
        --query 'AutoScalingGroups[0].DesiredCapacity')" = 0 ] ||
        ctl cluster leave "$PREDIS_NAME" --timeout "${LEAVE_SECONDS}s"
    docker stop predis
    aws autoscaling complete-lifecycle-action --auto-scaling-group-name "$STACK" --lifecycle-hook-name drain \
        --instance-id "$PREDIS_NAME" --lifecycle-action-result CONTINUE
}

PREDIS_NAME=$(metadata instance-id)
trap 'if [ $? = 0 ]; then signal SUCCESS; else signal FAILURE; fi' EXIT
retry dnf install -y docker jq awscli-2
systemctl enable --now docker
if [[ $IMAGE = *.dkr.ecr.* ]]; then
    aws ecr get-login-password --region "$(cut -d. -f4 <<<"$IMAGE")" |
        docker login --username AWS --password-stdin "${IMAGE%%/*}"
fi
PREDIS_ZONE=$(metadata placement/availability-zone)
# Only one instance can create the parameter, and that one bootstraps the cluster.
aws ssm put-parameter --name "/predis/$STACK/founder" --type String --value "$PREDIS_NAME" || true
PREDIS_FOUNDER=$(retry aws ssm get-parameter --name "/predis/$STACK/founder" --query Parameter.Value --output text)
retry find_members
export PREDIS_NAME PREDIS_ADVERTISE PREDIS_ZONE PREDIS_FOUNDER PREDIS_JOIN
aws secretsmanager get-secret-value --secret-id "$STACK" --query SecretString --output text | start_node
{
    # shellcheck disable=SC2154 # node.sh sets home.
    declare -p home STACK LEAVE_SECONDS PREDIS_NAME AWS_DEFAULT_REGION
    declare -f metadata ctl leave_on_termination
    echo leave_on_termination
} >/usr/local/sbin/predis-leave
printf '%s\n' '[Service]' 'ExecStart=/bin/bash /usr/local/sbin/predis-leave' '[Install]' WantedBy=multi-user.target \
    >/etc/systemd/system/predis-leave.service
systemctl enable --now predis-leave
ctl cluster wait --timeout 25m
