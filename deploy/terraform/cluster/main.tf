# A cluster in one region or several, of any clouds: what each node runs. Give the whole module to each region's.
terraform {
  required_version = ">= 1.9"
}

variable "name" {
  description = "Names all that is made."
  type        = string
}

variable "image" {
  description = "The image, in a registry that the nodes can pull from."
  type        = string
}

variable "memory" {
  description = "What keys and their copies may take on each node, as 8gb."
  type        = string
}

variable "home" {
  description = "The region of the primaries. Its first node founds the cluster."
  type        = string
}

variable "witness" {
  description = "The region whose nodes vote and hold no keys."
  type        = string
  default     = ""
}

variable "round_trip_ms" {
  description = "The longest round trip between regions."
  type        = number
  default     = 0
}

variable "client_cidrs" {
  description = "Where clients, operators and scrapers are."
  type        = list(string)
}

variable "nodes" {
  description = "By name. The addresses must reach each other, and be in the certificate: predis deploy --host."
  type        = map(object({ region = string, zone = string, ip = string, subnet = string }))

  validation {
    condition     = length([for node in var.nodes : node if node.region == var.home]) >= 3
    error_message = "The home needs three nodes."
  }
  validation {
    condition     = length(distinct(values(var.nodes)[*].region)) != 2 && var.witness != var.home
    error_message = "Two regions cannot outvote the loss of either: add a node in a third, and name that as the witness."
  }
  validation {
    condition     = length(distinct(values(var.nodes)[*].region)) == 1 || var.round_trip_ms > 0
    error_message = "Several regions need round_trip_ms."
  }
  validation {
    condition     = contains(concat([""], values(var.nodes)[*].region), var.witness)
    error_message = "The witness must be the region of a node."
  }
  validation {
    condition     = length(toset([for one in var.nodes : one.ip if can(cidrnetmask("${one.ip}/32"))])) == length(var.nodes)
    error_message = "Each node needs an IPv4 address of its own."
  }
  validation {
    condition = alltrue([
      for end in concat(keys(var.nodes), values(var.nodes)[*].region) : length("${var.name}-${end}") < 64
    ])
    error_message = "NAME-NODE and NAME-REGION must have at most 63 characters."
  }
  validation {
    condition = alltrue([
      for text in flatten([var.name, var.image, var.memory, [for name, one in var.nodes : [name, one.region, one.zone]]]) :
      can(regex("^[A-Za-z0-9][A-Za-z0-9._:/@-]*$", text))
    ])
    error_message = "Names, image, memory, regions and zones must be letters, digits or of . _ : / @ -."
  }
}

locals {
  founder = [for name, node in var.nodes : name if node.region == var.home][0]
}

output "name" {
  description = "Names all that is made."
  value       = var.name
}

output "cidrs" {
  description = "Who may reach the nodes. Azure refuses ranges that overlap, and AWS counts them."
  value = concat(var.client_cidrs, [
    for node in var.nodes : "${node.ip}/32"
    if alltrue([for cidr in var.client_cidrs : cidrhost("${node.ip}/${split("/", cidr)[1]}", 0) != cidrhost(cidr, 0)])
  ])
}

output "nodes" {
  description = "With each one's script, for which a cloud defines install_tools (docker and jq) and read_secret."
  value = { for name, node in var.nodes : name => merge(node, { script = <<-SCRIPT
    export IMAGE="${var.image}" PREDIS_MEMORY="${var.memory}" PREDIS_ROUND_TRIP_MS="${var.round_trip_ms}"
    export PREDIS_NAME="${name}" PREDIS_ADVERTISE="${node.ip}" PREDIS_REGION="${node.region}" PREDIS_ZONE="${node.zone}"
    export PREDIS_FOUNDER="${local.founder}" PREDIS_JOIN="${join(",", formatlist("%s:7379", values(var.nodes)[*].ip))}"
    export PREDIS_GROUP="${node.region == var.witness ? "witness" : "blue"}"
    ${file("${path.module}/../../cloud/node.sh")}
    if [ -e "$home/started" ]; then exit; fi
    patiently install_tools
    if declare -F log_in >/dev/null; then patiently log_in; fi
    patiently read_secret | start_node
    %{if name == local.founder && var.round_trip_ms > 0}
    ctl config set home-region "${var.home}"
    ctl config set region-copies 1
    %{endif}
    touch "$home/started"
    SCRIPT
  }) }
}
