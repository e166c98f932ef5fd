# Creates the Predis nodes of one region on Google Cloud.
terraform {
  required_version = ">= 1.9"
  required_providers {
    google = { source = "hashicorp/google", version = "~> 7.0" }
  }
}

variable "cluster" {
  description = "The outputs of the ../cluster module."
  type        = object({ name = string, cidrs = list(string), nodes = map(map(string)) })

  validation {
    condition     = !anytrue([for node in var.cluster.nodes : node.gpu == "true" if node.region == var.region])
    error_message = "This module's machine image has no NVIDIA driver, so only the aws module supports device_memory."
  }
}

variable "region" {
  description = "The region whose nodes this module creates."
  type        = string
}

variable "size" {
  description = "The machine type of the nodes."
  type        = string
  default     = "n2-highmem-2"
}

variable "secret" {
  description = "The name of the deployment's secret.json in Secret Manager."
  type        = string

  validation {
    condition     = can(regex("^[A-Za-z0-9._:/-]+$", var.secret))
    error_message = "The secret's id may contain only letters, digits and the characters . _ : / -."
  }
}

variable "network" {
  description = "The VPC network that contains the nodes' subnets."
  type        = string
}

variable "ssh_cidrs" {
  description = "Address ranges that may use SSH, for the logs and the console. Identity-Aware Proxy uses 35.235.240.0/20."
  type        = list(string)
  default     = []
}

locals {
  name  = "${var.cluster.name}-${var.region}"
  nodes = { for name, node in var.cluster.nodes : name => node if node.region == var.region }
}

resource "google_service_account" "node" {
  account_id   = "predis-${substr(sha256(local.name), 0, 12)}"
  display_name = local.name
}

resource "google_secret_manager_secret_iam_member" "node" {
  secret_id = var.secret
  role      = "roles/secretmanager.secretAccessor"
  member    = google_service_account.node.member
}

resource "google_compute_firewall" "nodes" {
  name                    = local.name
  network                 = var.network
  source_ranges           = var.cluster.cidrs
  target_service_accounts = [google_service_account.node.email]

  allow {
    protocol = "tcp"
    ports    = ["6379-6380", "7379", "9090"]
  }
}

resource "google_compute_firewall" "ssh" {
  count                   = length(var.ssh_cidrs) > 0 ? 1 : 0
  name                    = "${google_service_account.node.account_id}-ssh"
  network                 = var.network
  source_ranges           = var.ssh_cidrs
  target_service_accounts = [google_service_account.node.email]

  allow {
    protocol = "tcp"
    ports    = ["22"]
  }
}

resource "google_compute_instance" "node" {
  #checkov:skip=CKV_GCP_38:Google's own keys encrypt the disk
  for_each                = local.nodes
  name                    = "${var.cluster.name}-${each.key}"
  machine_type            = var.size
  zone                    = each.value.zone
  metadata                = { block-project-ssh-keys = true }
  metadata_startup_script = <<-SCRIPT
    #!/bin/bash
    install_tools() { apt-get update && apt-get install -y docker.io jq openssl; }
    log_in() { [[ $IMAGE != *.pkg.dev/* ]] || gcloud auth configure-docker --quiet "$(cut -d/ -f1 <<<"$IMAGE")"; }
    read_secret() { gcloud secrets versions access latest --secret "${var.secret}"; }
    ${each.value.script}
    SCRIPT

  boot_disk {
    initialize_params {
      image = "debian-cloud/debian-12"
      size  = each.value.disk_gib
      # The default type is too slow to save the keys within the stop timeout.
      type = "pd-balanced"
    }
  }
  network_interface {
    subnetwork = each.value.subnet
    network_ip = each.value.ip
  }
  service_account {
    email  = google_service_account.node.email
    scopes = ["cloud-platform"]
  }
  shielded_instance_config {
    enable_secure_boot = true
  }
  # Replacing all nodes at once would destroy the cluster. Replace them one at a time with -replace.
  lifecycle {
    ignore_changes = [metadata_startup_script, machine_type, boot_disk[0].initialize_params]
  }
}

output "member" {
  description = "The nodes' service account. Grant it read access if the image is in a private registry."
  value       = google_service_account.node.member
}
