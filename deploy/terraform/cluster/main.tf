# Defines a cluster in one or more regions of any clouds, and generates each node's startup script. Pass this module as
# the `cluster` variable of each region's aws, azure or gcp module.
terraform {
  required_version = ">= 1.9"
}

variable "name" {
  description = "The name prefix of all created resources."
  type        = string
}

variable "image" {
  description = "The image, in a registry that the nodes can pull from."
  type        = string
}

variable "memory" {
  description = "Cache memory per node, including replicas, such as 8gb. The disk size and the stop timeout follow it."
  type        = string
}

variable "device_memory" {
  description = "GPU memory for keys per node, in addition to memory, such as 40gb. If empty, the nodes use no GPU."
  type        = string
  default     = ""
  validation {
    condition = var.device_memory == "" || alltrue([
      for size in [var.memory, var.device_memory] : can(regex("^[1-9][0-9]*[mgt]i?b$", lower(size)))
    ])
    error_message = "With a GPU, memory and device_memory must be sizes in mb, gb or tb, such as 40gb."
  }
}

variable "placement" {
  description = "Placement of the default tenant: spread, or colocated so that commands may combine any keys."
  type        = string
  default     = "spread"
  validation {
    condition     = contains(["spread", "colocated"], var.placement)
    error_message = "The placement must be spread or colocated."
  }
}

variable "appendonly" {
  description = "Whether the append-only log is on: yes, which also enlarges the disks, or no. If empty, the cluster keeps its setting."
  type        = string
  default     = ""
  validation {
    condition     = contains(["", "yes", "no"], var.appendonly)
    error_message = "The value of appendonly must be yes, no or empty."
  }
}

variable "appendfsync" {
  description = "When the append-only log is synced: always, everysec or no. If empty, the cluster keeps its setting."
  type        = string
  default     = ""
  validation {
    condition     = contains(["", "always", "everysec", "no"], var.appendfsync)
    error_message = "The value of appendfsync must be always, everysec, no or empty."
  }
}

variable "home" {
  description = "The region that holds the primaries. Its first node bootstraps the cluster."
  type        = string
}

variable "witness" {
  description = "The witness region, whose nodes vote in Raft but store no keys."
  type        = string
  default     = ""
}

variable "round_trip_ms" {
  description = "The highest round-trip time between any two regions, in milliseconds."
  type        = number
  default     = 0
}

variable "client_cidrs" {
  description = "Address ranges of clients, operators and metrics scrapers."
  type        = list(string)
}

variable "nodes" {
  description = "The nodes, by name. Their addresses must be mutually reachable and listed in the certificate (predis deploy --host)."
  type        = map(object({ region = string, zone = string, ip = string, subnet = string }))

  validation {
    condition     = length([for node in var.nodes : node if node.region == var.home]) >= 3
    error_message = "The home region needs at least three nodes."
  }
  validation {
    condition     = length(distinct(values(var.nodes)[*].region)) != 2 && var.witness != var.home
    error_message = "Two regions cannot keep a quorum through the loss of either one: add a node in a third region, and set that region as the witness."
  }
  validation {
    condition     = length(distinct(values(var.nodes)[*].region)) == 1 || var.round_trip_ms > 0
    error_message = "A cluster in several regions requires round_trip_ms."
  }
  validation {
    condition     = contains(concat([""], values(var.nodes)[*].region), var.witness)
    error_message = "The witness must be the region of a node."
  }
  validation {
    condition     = length(toset([for one in var.nodes : one.ip if can(cidrnetmask("${one.ip}/32"))])) == length(var.nodes)
    error_message = "Each node needs a unique IPv4 address."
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
    error_message = "Names, image, memory, regions and zones may contain only letters, digits and the characters . _ : / @ -."
  }
}

locals {
  founder = [for name, node in var.nodes : name if node.region == var.home][0]

  # EC2 limits the user data to 16 KiB, so the comments and the indentation are left out.
  functions = join("\n", [
    for line in flatten([for name in ["node.sh", "services.sh"] : split("\n", file("${path.module}/../../cloud/${name}"))]) :
    trimspace(line) if !can(regex("^\\s*(#|$)", line))
  ])

  # Decimal units count as binary ones, which rounds up. A size that cannot be parsed is rejected by the node.
  sizes = [
    for size in [var.memory, var.device_memory] :
    try(regex("^(?P<count>[0-9]+)(?P<unit>[kmgt]?)i?b?$", lower(size)), { count = "0", unit = "" })
  ]
  memory_mib = sum([for size in local.sizes : ceil(size.count * pow(1024, index(["", "k", "m", "g", "t"], size.unit) - 2))])

  # A witness stores no keys, so it needs no GPU.
  has_gpu = { for name, node in var.nodes : name => var.device_memory != "" && node.region != var.witness }

  # These formulas are those of deploy/src/sizes.rs, with 30 GiB for the operating system and the images.
  disk_gib     = 30 + ceil((var.appendonly == "yes" ? 6 : 2) * local.memory_mib / 1024) + 1
  stop_seconds = 120 + ceil(local.memory_mib / 50)
}

output "name" {
  description = "The name prefix of all created resources."
  value       = var.name
}

output "cidrs" {
  description = "Address ranges that may reach the nodes. Covered node addresses are omitted: Azure rejects overlaps, and AWS limits the rule count."
  value = concat(var.client_cidrs, [
    for node in var.nodes : "${node.ip}/32"
    if alltrue([for cidr in var.client_cidrs : cidrhost("${node.ip}/${split("/", cidr)[1]}", 0) != cidrhost(cidr, 0)])
  ])
}

output "nodes" {
  description = "The nodes with their disk sizes and startup scripts. Each cloud module defines the shell functions install_tools (docker, jq and openssl) and read_secret."
  value = { for name, node in var.nodes : name => merge(node, { disk_gib = node.region == var.witness ? 30 : local.disk_gib, gpu = local.has_gpu[name], script = <<-SCRIPT
    export IMAGE="${var.image}" PREDIS_MEMORY="${var.memory}" PREDIS_ROUND_TRIP_MS="${var.round_trip_ms}"
    export PREDIS_NAME="${name}" PREDIS_ADVERTISE="${node.ip}" PREDIS_REGION="${node.region}" PREDIS_ZONE="${node.zone}"
    export PREDIS_FOUNDER="${local.founder}" PREDIS_JOIN="${join(",", formatlist("%s:7379", values(var.nodes)[*].ip))}"
    export PREDIS_GROUP="${node.region == var.witness ? "witness" : "blue"}"${var.placement == "colocated" ? " PREDIS_PLACEMENT=colocated" : ""}
    export STOP_SECONDS="${local.stop_seconds}" TRAINER="${node.region == var.home ? "yes" : "no"}"
    %{if local.has_gpu[name]}
    export PREDIS_DEVICE="cuda:0" PREDIS_DEVICE_MEMORY="${var.device_memory}" PREDIS_HOST_MEMORY="${var.memory}"
    export PREDIS_MEMORY="${local.memory_mib}mb" PREDIS_UNIXSOCKET="/run/predis/predis.sock"
    %{endif}
    ${local.functions}
    if [ -e "$home/started" ]; then exit; fi
    retry install_tools
    if declare -F log_in >/dev/null; then retry log_in; fi
    start_node
    start_services
    %{if name == local.founder && var.round_trip_ms > 0}
    # Only the member that bootstrapped the cluster has the ID 1. Its replacement must not undo a region failover.
    if ctl whoami && [ "$(retry ctl cluster status --json | jq .answered_by)" = 1 ]; then
        retry ctl config set home-region "${var.home}"
        retry ctl config set region-copies 1
    fi
    %{endif}
    %{if name == local.founder && var.appendfsync != ""}
    if ctl whoami; then retry ctl config set appendfsync "${var.appendfsync}"; fi
    %{endif}
    %{if name == local.founder && var.appendonly != ""}
    if ctl whoami; then retry ctl config set appendonly "${var.appendonly}"; fi
    %{endif}
    touch "$home/started"
    SCRIPT
  }) }
}
