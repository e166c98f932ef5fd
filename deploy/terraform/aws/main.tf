# Creates the Predis nodes of one region on AWS.
terraform {
  required_version = ">= 1.9"
  required_providers {
    aws = { source = "hashicorp/aws", version = "~> 6.0" }
  }
}

variable "cluster" {
  description = "The outputs of the ../cluster module."
  type        = object({ name = string, cidrs = list(string), nodes = map(map(string)) })
}

variable "region" {
  description = "The region whose nodes this module creates."
  type        = string
}

variable "size" {
  description = "The machine type of the nodes. The default is r7i.large, or g6e.xlarge for nodes with a GPU."
  type        = string
  default     = null
}

variable "secret" {
  description = "The ARN of the deployment's secret.json in Secrets Manager."
  type        = string

  validation {
    condition     = can(regex("^[A-Za-z0-9._:/-]+$", var.secret))
    error_message = "The secret's id may contain only letters, digits and the characters . _ : / -."
  }
}

variable "vpc" {
  description = "The VPC that contains the nodes' subnets."
  type        = string
}

variable "repositories" {
  description = "ARNs of the ECR repositories to pull the image from. Leave empty for other registries."
  type        = list(string)
  default     = []
}

variable "log_retention_days" {
  description = "How long CloudWatch Logs keeps the containers' logs."
  type        = number
  default     = 30
}

locals {
  name  = "${var.cluster.name}-${var.region}"
  nodes = { for name, node in var.cluster.nodes : name => node if node.region == var.region }

  has_gpu = anytrue([for node in local.nodes : node.gpu == "true"])
}

data "aws_ssm_parameter" "image" {
  # The GPU image has NVIDIA's driver and container toolkit.
  name = (local.has_gpu
    ? "/aws/service/ecs/optimized-ami/amazon-linux-2023/gpu/recommended/image_id"
    : "/aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-x86_64"
  )
}

resource "aws_security_group" "nodes" {
  name        = local.name
  description = "Predis nodes"
  vpc_id      = var.vpc

  dynamic "ingress" {
    for_each = { resp = 6379, proxy = 6380, grpc = 7379, metrics = 9090 }
    content {
      description = ingress.key
      protocol    = "tcp"
      from_port   = ingress.value
      to_port     = ingress.value
      cidr_blocks = var.cluster.cidrs
    }
  }
  egress {
    description = "Members"
    protocol    = "tcp"
    from_port   = 6379
    to_port     = 7379
    cidr_blocks = [for node in var.cluster.nodes : "${node.ip}/32"]
  }
  egress {
    description = "The registry and AWS"
    protocol    = "tcp"
    from_port   = 443
    to_port     = 443
    cidr_blocks = ["0.0.0.0/0"]
  }
}

resource "aws_cloudwatch_log_group" "nodes" {
  #checkov:skip=CKV_AWS_158:CloudWatch's own keys encrypt the logs
  #checkov:skip=CKV_AWS_338:The retention is a variable
  name              = "/predis/${local.name}"
  retention_in_days = var.log_retention_days
}

resource "aws_iam_role" "node" {
  name = local.name
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "node" {
  role = aws_iam_role.node.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Effect = "Allow", Action = "ecr:GetAuthorizationToken", Resource = "*" },
      {
        Effect   = "Allow"
        Action   = ["secretsmanager:GetSecretValue", "ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer"]
        Resource = concat([var.secret], var.repositories)
      },
      { Effect = "Allow", Action = ["logs:CreateLogStream", "logs:PutLogEvents"], Resource = "${aws_cloudwatch_log_group.nodes.arn}:*" },
      {
        Effect    = "Allow"
        Action    = "cloudwatch:PutMetricData"
        Resource  = "*"
        Condition = { StringEquals = { "cloudwatch:namespace" = "Predis" } }
      },
      { Effect = "Allow", Action = "cloudwatch:PutMetricAlarm", Resource = "arn:*:cloudwatch:${var.region}:*:alarm:predis-incidents*" },
      # Session Manager gives operators a shell, and a tunnel to the console.
      {
        Effect = "Allow"
        Action = [
          "ssm:UpdateInstanceInformation", "ssmmessages:CreateControlChannel", "ssmmessages:CreateDataChannel",
          "ssmmessages:OpenControlChannel", "ssmmessages:OpenDataChannel",
        ]
        Resource = "*"
      },
    ]
  })
}

resource "aws_iam_instance_profile" "node" {
  name = local.name
  role = aws_iam_role_policy.node.role
}

resource "aws_instance" "node" {
  for_each               = local.nodes
  ami                    = data.aws_ssm_parameter.image.insecure_value
  instance_type          = coalesce(var.size, local.has_gpu ? "g6e.xlarge" : "r7i.large")
  subnet_id              = each.value.subnet
  private_ip             = each.value.ip
  vpc_security_group_ids = [aws_security_group.nodes.id]
  iam_instance_profile   = aws_iam_instance_profile.node.name
  ebs_optimized          = true
  monitoring             = true
  tags                   = { Name = "${var.cluster.name}-${each.key}" }
  user_data              = <<-SCRIPT
    #!/bin/bash
    export LOG_GROUP="${aws_cloudwatch_log_group.nodes.name}" CLOUDWATCH_REGION="${var.region}"
    install_tools() { dnf install -y docker jq openssl && systemctl enable --now docker; }
    log_in() {
        [[ $IMAGE != *.dkr.ecr.* ]] || aws ecr get-login-password --region "$(cut -d. -f4 <<<"$IMAGE")" |
            docker login --username AWS --password-stdin "$(cut -d/ -f1 <<<"$IMAGE")"
    }
    read_secret() {
        aws secretsmanager get-secret-value --region "${split(":", var.secret)[3]}" --secret-id "${var.secret}" \
            --query SecretString --output text
    }
    ${each.value.script}
    SCRIPT

  metadata_options {
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
  root_block_device {
    encrypted   = true
    volume_size = each.value.disk_gib
  }
  # Replacing all nodes at once would destroy the cluster. Replace them one at a time with -replace.
  lifecycle {
    ignore_changes = [ami, user_data, instance_type, root_block_device[0].volume_size]
  }
}
