# The image may be another account's. Its description says what it has, because tags are not shared: packer/etcd.pkr.hcl.

# If image_id names a parameter, the AMI is unknown here. Amazon Linux stands in, as its root disk has the usual name.
data "aws_ami" "this" {
  count = var.root_device == "" ? 1 : 0

  include_deprecated = true
  most_recent        = local.image_is_a_parameter
  owners             = local.image_is_a_parameter ? ["amazon"] : null

  filter {
    name   = local.image_is_a_parameter ? "name" : "image-id"
    values = [local.image_is_a_parameter ? "al2023-ami-2023*" : var.image_id]
  }
}

locals {
  image_is_a_parameter = startswith(var.image_id, "resolve:")

  root_device = var.root_device == "" ? data.aws_ami.this[0].root_device_name : var.root_device

  # Empty if the image is not looked up, or is not ours. What is unknown contradicts nothing.
  image_has = try({
    for pair in regexall("(\\w+)=(\\S+)", regex("^etcd and etcd-asg-agent .*", data.aws_ami.this[0].description)) : pair[0] => pair[1]
  }, {})

  # A company's base image may be larger than ours, and EC2 launches no instance with a smaller disk than its image's.
  root_volume_gib = max(10, [
    for disk in flatten(data.aws_ami.this[*].block_device_mappings) : tonumber(lookup(disk.ebs, "volume_size", 0))
    if disk.device_name == local.root_device && !local.image_is_a_parameter
  ]...)
}

# Only warnings: an older image must stay usable in an incident, and boot_script may add what an image lacks.
check "image_has_the_login" {
  assert {
    condition     = !var.session_manager || lookup(local.image_has, "session_manager", "") != "false"
    error_message = "session_manager is on, but ${var.image_id} has no SSM Agent, so Session Manager cannot log in to its instances. Build the image with --var session_manager=true before you apply this."
  }
}

check "image_has_the_health_check" {
  assert {
    condition     = !var.load_balancer || !can(regex("^3\\.(4\\.|5\\.(\\d|1[0-8])$)", local.image_has["etcd"]))
    error_message = "${var.image_id} has etcd ${lookup(local.image_has, "etcd", "")}, but the load balancer's health check needs 3.5.19 or later, and would send clients to members that cannot serve. Build the image with a later etcd."
  }
}
