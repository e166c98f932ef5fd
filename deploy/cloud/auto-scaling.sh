# shellcheck shell=bash
# An instance of the stack STACK, after node.sh: it joins the others, tells CloudFormation, and leaves before it is ended.
about() {
    local service=http://169.254.169.254/latest token
    token=$(curl -fsS -X PUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 60' $service/api/token)
    curl -fsS -H "X-aws-ec2-metadata-token: $token" "$service/meta-data/$1"
}

signal() {
    # An instance that auto-scaling adds has nobody to tell.
    aws cloudformation signal-resource --stack-name "$STACK" --logical-resource-id Nodes --unique-id "$PREDIS_NAME" \
        --status "$1" || true
}

# By EC2's names, which the certificate has: in a VPC with a domain of its own, an instance calls itself otherwise.
find_members() {
    local members
    members=$(aws ec2 describe-instances --output json \
        --filters "Name=tag:aws:autoscaling:groupName,Values=$STACK" Name=instance-state-name,Values=pending,running |
        jq '[.Reservations[].Instances[] | select(.PrivateDnsName != "")]') || return
    PREDIS_JOIN=$(jq -r 'map(.PrivateDnsName + ":7379") | join(",")' <<<"$members")
    PREDIS_ADVERTISE=$(jq -er --arg id "$PREDIS_NAME" '.[] | select(.InstanceId == $id).PrivateDnsName' <<<"$members")
}

leave_when_told() {
    until [ "$(about autoscaling/target-lifecycle-state)" = Terminated ]; do sleep 5; done
    # When the stack is deleted, nobody stays to take the keys.
    [ "$(aws autoscaling describe-auto-scaling-groups --auto-scaling-group-names "$STACK" \
        --query 'AutoScalingGroups[0].DesiredCapacity')" = 0 ] || ctl cluster leave "$PREDIS_NAME" --timeout 18m
    docker stop predis
    aws autoscaling complete-lifecycle-action --auto-scaling-group-name "$STACK" --lifecycle-hook-name drain \
        --instance-id "$PREDIS_NAME" --lifecycle-action-result CONTINUE
}

PREDIS_NAME=$(about instance-id)
trap 'if [ $? = 0 ]; then signal SUCCESS; else signal FAILURE; fi' EXIT
patiently dnf install -y docker jq awscli-2
systemctl enable --now docker
if [[ $IMAGE = *.dkr.ecr.* ]]; then
    aws ecr get-login-password --region "$(cut -d. -f4 <<<"$IMAGE")" |
        docker login --username AWS --password-stdin "${IMAGE%%/*}"
fi
PREDIS_ZONE=$(about placement/availability-zone)
# A parameter is created once: whoever does founds the cluster.
aws ssm put-parameter --name "/predis/$STACK/founder" --type String --value "$PREDIS_NAME" || true
PREDIS_FOUNDER=$(patiently aws ssm get-parameter --name "/predis/$STACK/founder" --query Parameter.Value --output text)
patiently find_members
export PREDIS_NAME PREDIS_ADVERTISE PREDIS_ZONE PREDIS_FOUNDER PREDIS_JOIN
aws secretsmanager get-secret-value --secret-id "$STACK" --query SecretString --output text | start_node
{
    # shellcheck disable=SC2154 # node.sh sets home.
    declare -p home STACK PREDIS_NAME AWS_DEFAULT_REGION
    declare -f about ctl leave_when_told
    echo leave_when_told
} >/usr/local/sbin/predis-leave
printf '%s\n' '[Service]' 'ExecStart=/bin/bash /usr/local/sbin/predis-leave' '[Install]' WantedBy=multi-user.target \
    >/etc/systemd/system/predis-leave.service
systemctl enable --now predis-leave
ctl cluster wait --timeout 25m
