# shellcheck shell=bash
# shellcheck disable=SC2154 # node.sh sets home.
# Runs after node.sh and services.sh on an instance of the stack STACK. It joins the cluster, signals CloudFormation, and leaves the cluster
# before the instance is terminated, in attempts of at most LEAVE_SECONDS.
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

read_secret() {
    aws secretsmanager get-secret-value --secret-id "$STACK" --query SecretString --output text
}

# `predis deploy` cannot reach the nodes, so this tells it that the cluster has the tokens of a rotation.
report_secret() {
    ctl whoami >/dev/null && aws ssm put-parameter --name "/predis/$STACK/tokens" --type String --overwrite \
        --value "$(jq -r .admin_sha256 "$home/secret.json")" >/dev/null
}

# The node keeps serving until it has left, because it may have the only replica of some keys.
leave_on_termination() {
    local hook=(--auto-scaling-group-name "$STACK" --lifecycle-hook-name drain --instance-id "$PREDIS_NAME") members member
    until [ "$(metadata autoscaling/target-lifecycle-state)" = Terminated ]; do sleep 5; done
    # When the stack is deleted, no node remains to receive the keys.
    until [ "$(aws autoscaling describe-auto-scaling-groups --auto-scaling-group-names "$STACK" \
        --query 'AutoScalingGroups[0].DesiredCapacity')" = 0 ]; do
        # A leave may finish after its command has given up. Only the other members can confirm that.
        for member in $members; do
            via=$member ctl cluster status --json |
                jq -e -n --arg name "$PREDIS_NAME" 'input | all(.nodes[]; .name != $name)' >/dev/null && break 2
        done
        members=$(ctl cluster status --json | jq -er --arg name "$PREDIS_NAME" '.nodes[] | select(.name != $name).grpc_addr' ||
            echo "$members")
        aws autoscaling record-lifecycle-action-heartbeat "${hook[@]}"
        ctl cluster leave "$PREDIS_NAME" --timeout "${LEAVE_SECONDS}s" && break
        aws cloudwatch put-metric-data --namespace Predis --metric-name predis.leave_failures --dimensions "cluster=$STACK" --value 1
        sleep 20
    done
    aws autoscaling record-lifecycle-action-heartbeat "${hook[@]}"
    docker stop predis
    aws autoscaling complete-lifecycle-action "${hook[@]}" --lifecycle-action-result CONTINUE
}

PREDIS_NAME=$(metadata instance-id)
trap 'if [ $? = 0 ]; then signal SUCCESS; else signal FAILURE; fi' EXIT
retry dnf install -y docker jq openssl awscli-2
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
export PREDIS_FORGET_STOPPED_AFTER=${PREDIS_FORGET_STOPPED_AFTER:-300}
start_node
install_service predis-leave leave_on_termination
start_services
ctl cluster wait --timeout 25m
