# Example: a home region, a replica region and a witness region, in VPCs that are already peered.
terraform {
  required_version = ">= 1.9"
  required_providers {
    aws = { source = "hashicorp/aws", version = "~> 6.0" }
  }
}

variable "image" {
  description = "The Predis container image."
  type        = string
}

variable "secret" {
  description = "The ARN of secret.json."
  type        = string
}

variable "vpcs" {
  description = "VPC ids by region."
  type        = map(string)
}

variable "subnets" {
  description = "Subnet ids by zone."
  type        = map(string)
}

module "cluster" {
  source        = "../cluster"
  name          = "acme-corp-predis"
  image         = var.image
  memory        = "11gb"
  home          = "eu-west-1"
  witness       = "eu-central-1"
  round_trip_ms = 100
  client_cidrs  = ["10.0.0.0/14"]
  nodes = {
    for zone, ip in {
      eu-west-1a = "10.0.1.10", eu-west-1b = "10.0.2.10", eu-west-1c = "10.0.3.10",
      us-east-1a = "10.1.1.10", us-east-1b = "10.1.2.10", eu-central-1a = "10.2.1.10",
    } : zone => { region = regex("^.*[0-9]", zone), zone = zone, ip = ip, subnet = var.subnets[zone] }
  }
}

provider "aws" {
  alias  = "home"
  region = "eu-west-1"
}

module "home" {
  source    = "../aws"
  providers = { aws = aws.home }
  cluster   = module.cluster
  region    = "eu-west-1"
  vpc       = var.vpcs["eu-west-1"]
  secret    = var.secret
}

provider "aws" {
  alias  = "copy"
  region = "us-east-1"
}

module "copy" {
  source    = "../aws"
  providers = { aws = aws.copy }
  cluster   = module.cluster
  region    = "us-east-1"
  vpc       = var.vpcs["us-east-1"]
  secret    = var.secret
}

provider "aws" {
  alias  = "witness"
  region = "eu-central-1"
}

module "witness" {
  source    = "../aws"
  providers = { aws = aws.witness }
  cluster   = module.cluster
  region    = "eu-central-1"
  vpc       = var.vpcs["eu-central-1"]
  secret    = var.secret
}
