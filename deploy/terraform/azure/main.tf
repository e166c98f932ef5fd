# Creates the Predis nodes of one region on Azure.
terraform {
  required_version = ">= 1.9"
  required_providers {
    azurerm = { source = "hashicorp/azurerm", version = "~> 4.0" }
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
  default     = "Standard_E2s_v5"
}

variable "secret" {
  description = "The resource id of the deployment's secret.json in a key vault, ending in /vaults/VAULT/secrets/NAME."
  type        = string

  validation {
    condition     = can(regex("^[A-Za-z0-9._:/-]+$", var.secret))
    error_message = "The secret's id may contain only letters, digits and the characters . _ : / -."
  }
}

variable "resource_group" {
  description = "The resource group in which all resources are created."
  type        = string
}

variable "ssh_public_key" {
  description = "The SSH public key of the user predis. Azure requires one, even without ssh_cidrs."
  type        = string
}

variable "ssh_cidrs" {
  description = "Address ranges that may use SSH, for the logs and the console."
  type        = list(string)
  default     = []
}

locals {
  name  = "${var.cluster.name}-${var.region}"
  nodes = { for name, node in var.cluster.nodes : name => node if node.region == var.region }

  # Read through the role assignment, so that the machines depend on it.
  secret = regex("/vaults/(?P<vault>[^/]+)/secrets/(?P<name>[^/]+)$", azurerm_role_assignment.node.scope)
}

resource "azurerm_user_assigned_identity" "node" {
  name                = local.name
  location            = var.region
  resource_group_name = var.resource_group
}

resource "azurerm_role_assignment" "node" {
  scope                = var.secret
  role_definition_name = "Key Vault Secrets User"
  principal_id         = azurerm_user_assigned_identity.node.principal_id
  principal_type       = "ServicePrincipal"
}

resource "azurerm_network_security_group" "nodes" {
  name                = local.name
  location            = var.region
  resource_group_name = var.resource_group

  security_rule {
    name                       = "predis"
    priority                   = 100
    direction                  = "Inbound"
    access                     = "Allow"
    protocol                   = "Tcp"
    source_address_prefixes    = var.cluster.cidrs
    source_port_range          = "*"
    destination_address_prefix = "*"
    destination_port_ranges    = ["6379-6380", "7379", "9090"]
  }
  dynamic "security_rule" {
    for_each = length(var.ssh_cidrs) > 0 ? [var.ssh_cidrs] : []
    content {
      name                       = "ssh"
      priority                   = 110
      direction                  = "Inbound"
      access                     = "Allow"
      protocol                   = "Tcp"
      source_address_prefixes    = security_rule.value
      source_port_range          = "*"
      destination_address_prefix = "*"
      destination_port_range     = "22"
    }
  }
  security_rule {
    name                       = "others"
    priority                   = 200
    direction                  = "Inbound"
    access                     = "Deny"
    protocol                   = "*"
    source_address_prefix      = "*"
    source_port_range          = "*"
    destination_address_prefix = "*"
    destination_port_range     = "*"
  }
}

resource "azurerm_network_interface" "node" {
  for_each            = local.nodes
  name                = "${var.cluster.name}-${each.key}"
  location            = var.region
  resource_group_name = var.resource_group

  ip_configuration {
    name                          = "private"
    subnet_id                     = each.value.subnet
    private_ip_address_allocation = "Static"
    private_ip_address            = each.value.ip
  }
}

resource "azurerm_network_interface_security_group_association" "node" {
  for_each                  = local.nodes
  network_interface_id      = azurerm_network_interface.node[each.key].id
  network_security_group_id = azurerm_network_security_group.nodes.id
}

resource "azurerm_linux_virtual_machine" "node" {
  for_each                   = local.nodes
  name                       = "${var.cluster.name}-${each.key}"
  location                   = var.region
  zone                       = each.value.zone
  resource_group_name        = var.resource_group
  size                       = var.size
  admin_username             = "predis"
  allow_extension_operations = false
  network_interface_ids      = [azurerm_network_interface_security_group_association.node[each.key].network_interface_id]
  custom_data = base64encode(<<-SCRIPT
    #!/bin/bash
    install_tools() { apt-get update && apt-get install -y docker.io jq openssl curl; }
    read_secret() {
        curl -fsS -H Metadata:true "http://169.254.169.254/metadata/identity/oauth2/token" \
            --get --data "api-version=2018-02-01&resource=https://vault.azure.net" |
            jq -r '"Authorization: Bearer " + .access_token' |
            curl -fsS -H @- "https://${local.secret.vault}.vault.azure.net/secrets/${local.secret.name}?api-version=7.4" |
            jq -er .value
    }
    ${each.value.script}
    SCRIPT
  )

  admin_ssh_key {
    username   = "predis"
    public_key = var.ssh_public_key
  }
  identity {
    type         = "UserAssigned"
    identity_ids = [azurerm_user_assigned_identity.node.id]
  }
  os_disk {
    caching              = "None"
    storage_account_type = "Premium_LRS"
    disk_size_gb         = each.value.disk_gib
  }
  source_image_reference {
    publisher = "Debian"
    offer     = "debian-12"
    sku       = "12-gen2"
    version   = "latest"
  }
  # Replacing all nodes at once would destroy the cluster. Replace them one at a time with -replace.
  lifecycle {
    ignore_changes = [custom_data, size, os_disk[0].disk_size_gb]
  }
}
