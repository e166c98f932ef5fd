# Example: a home region, a replica region and a witness region, with their networks and the deployment's secret.
terraform {
  required_version = ">= 1.11"
  required_providers {
    aws = { source = "hashicorp/aws", version = "~> 6.0" }
  }
}

variable "image" {
  description = "The Predis container image, in ECR or in a public registry."
  type        = string
}

variable "secret_file" {
  description = "The path of secret.json, which `predis deploy --deployment-type terraform` writes."
  type        = string
}

locals {
  name = "acme-corp-predis"

  regions = {
    home    = { name = "eu-west-1", cidr = "10.0.0.0/16", zones = ["a", "b", "c"] }
    copy    = { name = "us-east-1", cidr = "10.1.0.0/16", zones = ["a", "b"] }
    witness = { name = "eu-central-1", cidr = "10.2.0.0/16", zones = ["a"] }
  }

  # Each zone has one node, at the address .10 of its private subnet.
  zones = merge([
    for role, region in local.regions : {
      for index, letter in region.zones :
      "${region.name}${letter}" => { role = role, region = region.name, cidr = cidrsubnet(region.cidr, 8, index + 1) }
    }
  ]...)

  # The name of an image in ECR contains the account, the region and the repository.
  repositories = [
    for match in regexall("^([0-9]+)\\.dkr\\.ecr\\.([^.]+)\\.[^/]+/([^:@]+)", var.image) :
    "arn:aws:ecr:${match[1]}:${match[0]}:repository/${match[2]}"
  ]

  # A replica's ARN differs only in its region.
  secrets = {
    for role, region in local.regions :
    role => replace(aws_secretsmanager_secret_version.predis.secret_id, ":${local.regions.home.name}:", ":${region.name}:")
  }
}

provider "aws" {
  region = local.regions.home.name
}

provider "aws" {
  alias  = "copy"
  region = local.regions.copy.name
}

provider "aws" {
  alias  = "witness"
  region = local.regions.witness.name
}

# Each region reads its own replica, so machines can be replaced while the home region is lost.
resource "aws_secretsmanager_secret" "predis" {
  #checkov:skip=CKV_AWS_149:Secrets Manager's own keys encrypt the secret
  #checkov:skip=CKV2_AWS_57:predis deploy --rotate renews it
  name_prefix = "${local.name}-"

  dynamic "replica" {
    for_each = [local.regions.copy.name, local.regions.witness.name]
    content {
      region = replica.value
    }
  }
}

# A write-only argument keeps the secret out of Terraform's state.
resource "aws_secretsmanager_secret_version" "predis" {
  secret_id                = aws_secretsmanager_secret.predis.id
  secret_string_wo         = file(var.secret_file)
  secret_string_wo_version = parseint(substr(filesha256(var.secret_file), 0, 7), 16)
}

module "cluster" {
  source        = "../cluster"
  name          = local.name
  image         = var.image
  memory        = "11gb"
  home          = local.regions.home.name
  witness       = local.regions.witness.name
  round_trip_ms = 100
  client_cidrs  = ["10.0.0.0/14"]
  nodes = {
    for name, zone in local.zones :
    name => { region = zone.region, zone = name, ip = cidrhost(zone.cidr, 10), subnet = aws_route_table_association.private[name].subnet_id }
  }
}

module "home" {
  source       = "../aws"
  cluster      = module.cluster
  region       = local.regions.home.name
  vpc          = aws_vpc.region["home"].id
  secret       = local.secrets.home
  repositories = local.repositories
}

module "copy" {
  source       = "../aws"
  providers    = { aws = aws.copy }
  cluster      = module.cluster
  region       = local.regions.copy.name
  vpc          = aws_vpc.region["copy"].id
  secret       = local.secrets.copy
  repositories = local.repositories
}

module "witness" {
  source       = "../aws"
  providers    = { aws = aws.witness }
  cluster      = module.cluster
  region       = local.regions.witness.name
  vpc          = aws_vpc.region["witness"].id
  secret       = local.secrets.witness
  repositories = local.repositories
}
