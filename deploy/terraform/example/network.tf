# One VPC for each region, with private subnets for the nodes, NAT for the registry and AWS's APIs, and a full mesh of peerings.

locals {
  peerings = {
    home-copy    = { from = "home", to = "copy" }
    home-witness = { from = "home", to = "witness" }
    copy-witness = { from = "copy", to = "witness" }
  }

  routes = merge([
    for name, peering in local.peerings : {
      "${peering.from}-${peering.to}" = { peering = name, from = peering.from, to = peering.to }
      "${peering.to}-${peering.from}" = { peering = name, from = peering.to, to = peering.from }
    }
  ]...)
}

resource "aws_vpc" "region" {
  #checkov:skip=CKV2_AWS_11:Flow logs are left to the account's own policy
  #checkov:skip=CKV2_AWS_12:Nothing uses the default security group
  for_each   = local.regions
  region     = each.value.name
  cidr_block = each.value.cidr
  tags       = { Name = local.name }
}

resource "aws_internet_gateway" "region" {
  for_each = local.regions
  region   = each.value.name
  vpc_id   = aws_vpc.region[each.key].id
}

resource "aws_subnet" "public" {
  for_each          = local.regions
  region            = each.value.name
  vpc_id            = aws_vpc.region[each.key].id
  availability_zone = "${each.value.name}${each.value.zones[0]}"
  cidr_block        = cidrsubnet(each.value.cidr, 8, 0)
}

resource "aws_route_table" "public" {
  for_each = local.regions
  region   = each.value.name
  vpc_id   = aws_vpc.region[each.key].id

  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.region[each.key].id
  }
}

resource "aws_route_table_association" "public" {
  for_each       = local.regions
  region         = each.value.name
  subnet_id      = aws_subnet.public[each.key].id
  route_table_id = aws_route_table.public[each.key].id
}

resource "aws_eip" "nat" {
  for_each = local.regions
  region   = each.value.name
  domain   = "vpc"
}

resource "aws_nat_gateway" "region" {
  for_each      = local.regions
  region        = each.value.name
  allocation_id = aws_eip.nat[each.key].id
  subnet_id     = aws_route_table_association.public[each.key].subnet_id
}

resource "aws_subnet" "private" {
  for_each          = local.zones
  region            = each.value.region
  vpc_id            = aws_vpc.region[each.value.role].id
  availability_zone = each.key
  cidr_block        = each.value.cidr
}

resource "aws_route_table" "private" {
  for_each = local.regions
  region   = each.value.name
  vpc_id   = aws_vpc.region[each.key].id
}

resource "aws_route" "outbound" {
  for_each               = local.regions
  region                 = each.value.name
  route_table_id         = aws_route_table.private[each.key].id
  destination_cidr_block = "0.0.0.0/0"
  nat_gateway_id         = aws_nat_gateway.region[each.key].id
}

resource "aws_vpc_peering_connection" "regions" {
  for_each    = local.peerings
  region      = local.regions[each.value.from].name
  vpc_id      = aws_vpc.region[each.value.from].id
  peer_region = local.regions[each.value.to].name
  peer_vpc_id = aws_vpc.region[each.value.to].id
}

resource "aws_vpc_peering_connection_accepter" "regions" {
  for_each                  = local.peerings
  region                    = local.regions[each.value.to].name
  vpc_peering_connection_id = aws_vpc_peering_connection.regions[each.key].id
  auto_accept               = true
}

resource "aws_route" "peer" {
  for_each                  = local.routes
  region                    = local.regions[each.value.from].name
  route_table_id            = aws_route_table.private[each.value.from].id
  destination_cidr_block    = local.regions[each.value.to].cidr
  vpc_peering_connection_id = aws_vpc_peering_connection_accepter.regions[each.value.peering].id
}

# The nodes take their subnets from here, so no machine starts before its routes exist.
resource "aws_route_table_association" "private" {
  for_each       = local.zones
  region         = each.value.region
  subnet_id      = aws_subnet.private[each.key].id
  route_table_id = aws_route_table.private[each.value.role].id
  depends_on     = [aws_route.outbound, aws_route.peer]
}
