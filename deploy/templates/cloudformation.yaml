{% set blue = groups[0] %}
{% set sizes = ["large", "xlarge", "2xlarge", "4xlarge", "8xlarge", "16xlarge"] %}
{% set size = [14, 29, 59, 119, 239] | select("lt", blue.limit_mib / 1024) | list | length %}
{# An update keeps the previous values of parameters, so no default may depend on the deployment. #}
{% set machine_image = "GpuMachineImage" if blue.gpu else "MachineImage" %}
{% set path = blue.image | split("/") | list %}
{% set host = path[0] | split(".") | list %}
{# A terminating instance first leaves the cluster, and then stops its node. AWS waits for at most two hours between heartbeats. #}
{% set leave_s = [960 + blue.stop_timeout_s, 7080] | min %}
{% set heartbeat_s = [leave_s + blue.stop_timeout_s + 120, 7200] | min %}
AWSTemplateFormatVersion: "2010-09-09"
Description: "Predis for {{ spec.customer }}"
Parameters:
  VpcId: {Type: "AWS::EC2::VPC::Id"}
  SubnetIds:
    Type: List<AWS::EC2::Subnet::Id>
    Description: Private subnets in three zones, with outbound access to the image registry and AWS APIs
  ClientCidr:
    Type: String
    AllowedPattern: ^[0-9.]+/([89]|[12][0-9]|3[0-2])$
    Description: Address range of clients, operators and metrics scrapers
  SecretArn: {Type: String, NoEcho: true}
  InstanceType: {Type: String, Default: "", Description: Leave empty for the smallest type with enough memory}
  {{ machine_image }}:
    Type: AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>
    Default: /aws/service/{{ "ecs/optimized-ami/amazon-linux-2023/gpu/recommended/image_id" if blue.gpu
      else "ami-amazon-linux-latest/al2023-ami-kernel-default-x86_64" }}
  AlarmTopic: {Type: String, Default: "", Description: SNS topic that receives alarm notifications}
Conditions:
  HasType: !Not [!Equals [!Ref InstanceType, ""]]
  HasTopic: !Not [!Equals [!Ref AlarmTopic, ""]]
Resources:
  Firewall:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: Predis nodes and their balancer
      VpcId: !Ref VpcId
      SecurityGroupIngress:
        {% for first, last, what in [(6379, 6380, "RESP"), (7379, 7379, "gRPC"), (9090, 9090, "metrics")] %}
        - {IpProtocol: tcp, FromPort: {{ first }}, ToPort: {{ last }}, CidrIp: !Ref ClientCidr, Description: {{ what }}}
        {% endfor %}
      SecurityGroupEgress:
        - {IpProtocol: tcp, FromPort: 443, ToPort: 443, CidrIp: 0.0.0.0/0, Description: The registry and AWS}
  {% for direction, other in [("Ingress", "Source"), ("Egress", "Destination")] %}
  Members{{ direction }}:
    Type: AWS::EC2::SecurityGroup{{ direction }}
    Properties:
      Description: Between members
      GroupId: !GetAtt Firewall.GroupId
      {{ other }}SecurityGroupId: !GetAtt Firewall.GroupId
      IpProtocol: tcp
      FromPort: 6379
      ToPort: 9090
  {% endfor %}
  Role:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - {Effect: Allow, Action: "sts:AssumeRole", Principal: {Service: ec2.amazonaws.com}}
      Policies:
        - PolicyName: node
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: "secretsmanager:GetSecretValue", Resource: !Ref SecretArn}
              - Effect: Allow
                Action: ["ssm:PutParameter", "ssm:GetParameter"]
                Resource: !Sub "arn:${AWS::Partition}:ssm:${AWS::Region}:${AWS::AccountId}:\
                  parameter/predis/{{ name }}/founder"
              - Effect: Allow
                Action: "ssm:PutParameter"
                Resource: !Sub "arn:${AWS::Partition}:ssm:${AWS::Region}:${AWS::AccountId}:\
                  parameter/predis/{{ name }}/tokens"
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt Logs.Arn}
              - Effect: Allow
                Action: "cloudwatch:PutMetricData"
                Resource: "*"
                Condition: {StringEquals: {"cloudwatch:namespace": Predis}}
              - Effect: Allow
                Action: "cloudwatch:PutMetricAlarm"
                Resource: !Sub "arn:${AWS::Partition}:cloudwatch:${AWS::Region}:${AWS::AccountId}:\
                  alarm:predis-incidents*"
              {% if log_script %}
              - Effect: Allow
                Action: ["ssm:GetParameters", "ssm:DeleteParameter"]
                Resource: !Sub "arn:${AWS::Partition}:ssm:${AWS::Region}:${AWS::AccountId}:\
                  parameter/predis/{{ name }}/append-log"
              {% endif %}
              - Effect: Allow
                Action: ["autoscaling:CompleteLifecycleAction", "autoscaling:RecordLifecycleActionHeartbeat"]
                Resource: !Sub "arn:${AWS::Partition}:autoscaling:${AWS::Region}:${AWS::AccountId}:\
                  autoScalingGroup:*:autoScalingGroupName/{{ name }}"
              - {Effect: Allow, Action: "cloudformation:SignalResource", Resource: !Ref "AWS::StackId"}
              {% if ".dkr.ecr." in path[0] %}
              - Effect: Allow
                Action: ["ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer"]
                Resource: !Sub "arn:${AWS::Partition}:ecr:{{ host[3] }}:{{ host[0] }}:repository/{{
                  path[1:] | join("/") | split("@") | first | split(":") | first }}"
              {% endif %}
              # These actions do not support resource-level permissions.
              - Effect: Allow
                Action: ["ec2:DescribeInstances", "autoscaling:DescribeAutoScalingGroups", "ecr:GetAuthorizationToken"]
                Resource: "*"
              # Session Manager gives operators a shell, and a tunnel to the console.
              - Effect: Allow
                Action: ["ssm:UpdateInstanceInformation", "ssmmessages:CreateControlChannel", "ssmmessages:CreateDataChannel",
                  "ssmmessages:OpenControlChannel", "ssmmessages:OpenDataChannel"]
                Resource: "*"
  Logs:
    Type: AWS::Logs::LogGroup
    Metadata:
      checkov:
        skip: [{id: CKV_AWS_158, comment: CloudWatch's own keys encrypt the logs}]
    Properties:
      LogGroupName: "/predis/{{ name }}"
      RetentionInDays: 30
  Profile:
    Type: AWS::IAM::InstanceProfile
    Properties:
      Roles: [!Ref Role]
  Launch:
    Type: AWS::EC2::LaunchTemplate
    Properties:
      LaunchTemplateName: "{{ name }}"
      LaunchTemplateData:
        ImageId: !Ref {{ machine_image }}
        InstanceType: !If [HasType, !Ref InstanceType, {{ "g6e." ~ sizes[size or 1] if blue.gpu else "r7i." ~ sizes[size] }}]
        IamInstanceProfile: {Arn: !GetAtt Profile.Arn}
        SecurityGroupIds: [!GetAtt Firewall.GroupId]
        MetadataOptions: {HttpTokens: required, HttpPutResponseHopLimit: 1}
        BlockDeviceMappings:
          # 30 GiB are for the operating system and the images, and the rest is for the data directory.
          - {DeviceName: /dev/xvda, Ebs: {Encrypted: true, VolumeType: gp3, VolumeSize: {{ 30 + blue.volume_gib }}}}
        UserData:
          Fn::Base64: |
            #!/bin/bash
            # This digest replaces the instances when a key or the Datadog site changes: {{ secret_sha256 }}
            export STACK="{{ name }}" IMAGE="{{ blue.image }}" AWS_DEFAULT_REGION="{{ spec.region }}"
            export STOP_SECONDS="{{ blue.stop_timeout_s }}" LEAVE_SECONDS="{{ leave_s }}"
            export LOG_GROUP="/predis/{{ name }}" CLOUDWATCH_REGION="{{ spec.region }}"
            {% if spec.placement == "colocated" %}
            export PREDIS_PLACEMENT="colocated"
            {% endif %}
            {% for setting, value in blue.settings | items %}
            export PREDIS_{{ setting | upper }}="{{ value }}"
            {% endfor %}
            {{ node_script | trim | indent(12) }}
            {{ services_script | trim | indent(12) }}
            {{ aws_script | trim | indent(12) }}
            {% if log_script %}
            {{ log_script | trim | indent(12) }}
            {% endif %}
  Balancer:
    Type: AWS::ElasticLoadBalancingV2::LoadBalancer
    Metadata:
      checkov:
        skip: [{id: CKV_AWS_91, comment: A load balancer with TLS passthrough writes no access log}]
    Properties:
      Type: network
      Scheme: internal
      Subnets: !Ref SubnetIds
      SecurityGroups: [!GetAtt Firewall.GroupId]
      LoadBalancerAttributes: [{Key: load_balancing.cross_zone.enabled, Value: "true"}]
  {% for listener, port in [("Resp", 6379), ("Proxy", 6380), ("Grpc", 7379)] %}
  {{ listener }}Targets:
    Type: AWS::ElasticLoadBalancingV2::TargetGroup
    Properties:
      VpcId: !Ref VpcId
      Protocol: TCP
      Port: {{ port }}
      HealthCheckProtocol: HTTPS
      HealthCheckPort: "9090"
      HealthCheckPath: /servingz
      HealthCheckIntervalSeconds: 10
      HealthCheckTimeoutSeconds: 5
      TargetGroupAttributes: [{Key: deregistration_delay.timeout_seconds, Value: "30"}]
  {{ listener }}Listener:
    Type: AWS::ElasticLoadBalancingV2::Listener
    Properties:
      LoadBalancerArn: !Ref Balancer
      Protocol: TCP
      Port: {{ port }}
      DefaultActions: [{Type: forward, TargetGroupArn: !Ref {{ listener }}Targets}]
  {% endfor %}
  Nodes:
    Type: AWS::AutoScaling::AutoScalingGroup
    DependsOn: [MembersIngress, MembersEgress]
    CreationPolicy:
      ResourceSignal: {Count: {{ spec.nodes }}, Timeout: PT15M}
    UpdatePolicy:
      AutoScalingRollingUpdate:
        MinInstancesInService: {{ spec.nodes }}
        MaxBatchSize: 1
        WaitOnResourceSignals: true
        PauseTime: PT30M
        SuspendProcesses: [AlarmNotification, AZRebalance]
    Properties:
      AutoScalingGroupName: "{{ name }}"
      MinSize: "{{ spec.nodes }}"
      MaxSize: "{{ 2 * spec.nodes }}"
      VPCZoneIdentifier: !Ref SubnetIds
      LaunchTemplate: {LaunchTemplateId: !Ref Launch, Version: !GetAtt Launch.LatestVersionNumber}
      TargetGroupARNs: [!Ref RespTargets, !Ref ProxyTargets, !Ref GrpcTargets]
      LifecycleHookSpecificationList:
        - LifecycleHookName: drain
          LifecycleTransition: autoscaling:EC2_INSTANCE_TERMINATING
          HeartbeatTimeout: {{ heartbeat_s }}
          DefaultResult: CONTINUE
  Scaling:
    Type: AWS::AutoScaling::ScalingPolicy
    Properties:
      AutoScalingGroupName: !Ref Nodes
      PolicyType: TargetTrackingScaling
      EstimatedInstanceWarmup: 600
      TargetTrackingConfiguration:
        PredefinedMetricSpecification: {PredefinedMetricType: ASGAverageCPUUtilization}
        TargetValue: 50
  NodesMissing:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: Fewer nodes are ready than expected
      Namespace: AWS/NetworkELB
      MetricName: HealthyHostCount
      Dimensions:
        - {Name: LoadBalancer, Value: !GetAtt Balancer.LoadBalancerFullName}
        - {Name: TargetGroup, Value: !GetAtt RespTargets.TargetGroupFullName}
      Statistic: Maximum
      Period: 60
      EvaluationPeriods: 3
      ComparisonOperator: LessThanThreshold
      Threshold: {{ spec.nodes }}
      TreatMissingData: breaching
      AlarmActions: !If [HasTopic, [!Ref AlarmTopic], []]
  NodeBusy:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: A node has high CPU utilization
      Namespace: AWS/EC2
      MetricName: CPUUtilization
      Dimensions: [{Name: AutoScalingGroupName, Value: !Ref Nodes}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 3
      ComparisonOperator: GreaterThanThreshold
      Threshold: 85
      AlarmActions: !If [HasTopic, [!Ref AlarmTopic], []]
  LeaveFailing:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: A terminating instance cannot hand over its keys, and keeps serving until AWS ends it
      Namespace: Predis
      MetricName: predis.leave_failures
      Dimensions: [{Name: cluster, Value: "{{ name }}"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      TreatMissingData: notBreaching
      AlarmActions: !If [HasTopic, [!Ref AlarmTopic], []]
Outputs:
  Endpoint:
    Value: !GetAtt Balancer.DNSName
  LogGroup:
    Value: !Ref Logs
