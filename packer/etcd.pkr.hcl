# The image: a Debian 13 or 12 with etcd and the agent in it, for amd64 and arm64.
#
#   make packages PACKAGES='--target deb'
#   packer init packer
#   packer build -var region=eu-west-1 -var debian_version=13 -var etcd='--etcd 3.7' -var 'ssh_from=["203.0.113.7/32"]' packer
#
# The image contains no secret and no cluster name. An instance gets both from its role and its user data.

variable "region" {
  description = "The region to build the image in."
  type        = string
  default     = "eu-west-1"
}

variable "subnet_id" {
  description = "The build instance's subnet; it must reach Debian's mirrors. Empty: the default VPC."
  type        = string
  default     = ""
}

variable "private_subnet" {
  description = "Give the build instance no public address, and use SSH to its private one. This machine needs a route there."
  type        = bool
  default     = false
}

variable "ssh_from" {
  description = "CIDR blocks that may reach the build instance's SSH port: your own address."
  type        = list(string)
}

variable "instance_type" {
  description = "The build instance's type; choose its processor's build with -only. Empty: t3.small and t4g.small."
  type        = string
  default     = ""
}

variable "tags" {
  description = "Further tags for the image and its snapshot, and for the build's instance, volume, security group and key pair."
  type        = map(string)
  default     = {}
}

variable "debian_version" {
  description = "Required: 13 or 12."
  type        = string
  default     = ""

  # The agent's package fits every Debian, and a default would move a running cluster to another with its next image.
  validation {
    condition     = var.debian_version != ""
    error_message = "Name the Debian with -var debian_version=13 or 12: the one in the description of your cluster's image, or 13 for a new cluster."
  }

  validation {
    condition     = contains(["", "12", "13"], var.debian_version)
    error_message = "The image is built on Debian 12 or 13. On another system, install the agent's package in your own image: docs/tasks/install.md."
  }
}

variable "base_image_version" {
  description = "Debian's base image, by the end of its name, such as 20250520-2118. It must be of debian_version. *: the newest."
  type        = string
  default     = "*"
}

variable "base_image_id" {
  description = "Your own base image, in place of Debian's. It must be of debian_version; choose its processor's build with -only."
  type        = string
  default     = ""
}

variable "ssh_username" {
  description = "The user of base_image_id that gets EC2's key pair. It needs sudo without a password."
  type        = string
  default     = "admin"
}

variable "root_device" {
  description = "The base image's root device name. With a wrong one, the build adds a second disk, and does not encrypt the first."
  type        = string
  default     = "/dev/xvda"
}

variable "root_volume_gib" {
  description = "The size of the image's root disk: at least that of the base image."
  type        = number
  default     = 8
}

variable "kms_key_id" {
  description = "The KMS key that encrypts the image. Empty: the account's default EBS key."
  type        = string
  default     = ""
}

variable "encrypted" {
  description = "false: an image that can be shared without a KMS key of your own. The module encrypts the instances' disks anyway."
  type        = bool
  default     = true
}

variable "share_with" {
  description = "The IDs of other AWS accounts that may launch the image. It needs kms_key_id, or encrypted=false."
  type        = list(string)
  default     = []

  validation {
    condition     = length([for id in var.share_with : id if regex_replace(id, "^[0-9]{12}$", "ID") != "ID"]) == 0
    error_message = "An account's ID has 12 digits."
  }
}

variable "commit" {
  description = "The checkout's git commit, for the image's description."
  type        = string
  default     = "unknown"
}

variable "packages" {
  description = "Where `make packages` put the agent's packages and etcd."
  type        = string
  default     = "dist/packages"

  validation {
    condition     = length(fileset(abspath(var.packages), "etcd-asg-agent_*.deb")) > 0
    error_message = "There is no package of the agent in that folder: make packages PACKAGES='--target deb'."
  }
}

variable "etcd" {
  description = "Required: etcd's line, as --etcd 3.7. For an official release: --etcd X.Y.Z --sha256 SUM [--etcd-mirror URL]."
  type        = string
  default     = ""

  # A default would upgrade a running cluster with its next image, or give it instances that cannot join.
  validation {
    condition     = regex_replace(var.etcd, "(?s).*--etcd +['\"]?v?[0-9]+\\.[0-9]+.*", "named") == "named"
    error_message = "Name etcd's line with -var etcd='--etcd X.Y': the one that `etcd-asg-agent members` shows, or 3.7 for a new cluster."
  }

  # The build instance would refuse any other word only after minutes.
  validation {
    condition     = regex_replace(" ${var.etcd} ", "\\s+--(etcd|sha256|etcd-mirror)\\s+[^-\\s]\\S*|\\s+$", "") == ""
    error_message = "The variable etcd takes only --etcd, --sha256 and --etcd-mirror, each followed by a space and its value."
  }
}

variable "session_manager" {
  description = "Install AWS's SSM Agent, for logins with `aws ssm start-session`. The build then also downloads from S3."
  type        = bool
  default     = false
}

locals {
  # abspath: fileset resolves paths relative to this template, everything else relative to Packer's working directory.
  packages = [for each in sort(fileset(abspath(var.packages), "etcd-asg-agent_*.deb")) : "${var.packages}/${each}"]

  has_own_base = var.base_image_id != ""
  ssh_username = local.has_own_base ? var.ssh_username : "admin"

  at = regex_replace(timestamp(), "[- TZ:]", "")

  # The account of Debian's official images (wiki.debian.org/Cloud/AmazonEC2Image)
  debian = "136693071363"

  uploaded = "/tmp/etcd-image"
  options  = var.session_manager ? "${var.etcd} --session-manager" : var.etcd

  # Packer would execute its scripts in /tmp, which a hardened base image mounts with noexec.
  by_the_shell = "sh -e {{ .Path }}"

  build_tags = merge({ Name = "etcd-asg-agent-build", "etcd-asg-agent:build" = local.at }, var.tags)

  is_burstable = contains(["", "t2", "t3", "t3a", "t4g"], split(".", var.instance_type)[0])
  key          = var.encrypted ? (var.kms_key_id == "" ? "default" : "own") : "none"
}

# The etcd to install. As in install-etcd, a line stands for the release that packer/etcd builds of it.
locals {
  etcd_named   = regex_replace(var.etcd, "(?s).*--etcd +['\"]?v?([0-9.]+).*", "$1")
  etcd_line    = regex_replace(local.etcd_named, "^([0-9]+\\.[0-9]+).*", "$1")
  built_etcds  = split(" ", regex_replace(file("install-etcd"), "(?s).*\\nBUILT='([^']*)'.*", "$1"))
  etcd_version = concat([for each in local.built_etcds : each if regex_replace(each, "\\.[0-9]+$", "") == local.etcd_named], [local.etcd_named])[0]
  etcd_from    = replace(var.etcd, "--sha256", "") == var.etcd ? "build" : "release"

  # A validation cannot compare two variables. So Packer gets the advice as a file's name, and refuses that at once.
  no_etcd     = contains(local.built_etcds, local.etcd_version) ? "(no etcd: make packages ETCD_LINE=${local.etcd_line})" : "(etcd ${local.etcd_version} is not built: name only its line, or add --sha256 SUM)"
  etcd_builds = coalescelist(sort(fileset(abspath(var.packages), "etcd_${local.etcd_version}_*.tar.gz")), [local.no_etcd])
  etcd_files  = [for each in local.etcd_builds : "${var.packages}/${each}" if local.etcd_from == "build"]
}

# The image's description, which the Terraform module and other accounts read. It takes only versions out of the
# variables, because a mirror's URL may hold a secret. EC2 allows 255 characters, and the base needs up to 40.
locals {
  agent_version = regex_replace(basename(local.packages[0]), "^etcd-asg-agent_|-[0-9]_.*$", "")

  contents = join(" ", [
    "session_manager=${var.session_manager}",
    "agent=${replace(local.agent_version, "~", ".")}",
    "etcd=${local.etcd_version}",
    "etcd_from=${local.etcd_from}",
    "key=${local.key}",
    "root_gib=${var.root_volume_gib}",
    "commit=${var.commit}",
  ])
  base        = local.has_own_base ? var.base_image_id : "{{ .SourceAMIName }}" # a name may have 128 characters
  description = "${substr("etcd and etcd-asg-agent on Debian ${var.debian_version}: ${local.contents}", 0, 205)} base=${local.base}"
}

source "amazon-ebs" "debian" {
  region                                = var.region
  subnet_id                             = var.subnet_id
  associate_public_ip_address           = !var.private_subnet
  ssh_interface                         = var.private_subnet ? "private_ip" : ""
  source_ami                            = var.base_image_id
  ssh_username                          = local.ssh_username
  ssh_clear_authorized_keys             = true
  temporary_security_group_source_cidrs = var.ssh_from
  run_tags                              = local.build_tags
  run_volume_tags                       = local.build_tags

  # Otherwise Packer asks for standard credits, with which a new T instance runs at a fifth of its speed.
  enable_unlimited_credits = local.is_burstable

  # IMDSv2 only, for both the build instance and the image.
  imds_support = "v2.0"
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }

  # An hour for each wait. By default Packer gives the image 30 minutes, and seconds if AWS_MAX_ATTEMPTS is set low.
  aws_polling {
    delay_seconds = 5
    max_attempts  = 720
  }

  ena_support     = true
  ami_description = local.description
  ami_users       = var.share_with

  # The launch volume is encrypted, and with it the image, so encrypt_boot's slow copy is not needed.
  # It is set only to make Packer refuse at once what EC2 would refuse after the build.
  encrypt_boot = length(var.share_with) > 0 && local.key == "default" ? true : null

  launch_block_device_mappings {
    device_name           = var.root_device
    volume_type           = "gp3"
    volume_size           = var.root_volume_gib
    iops                  = 3000
    throughput            = 125
    delete_on_termination = true
    encrypted             = var.encrypted
    kms_key_id            = var.kms_key_id
  }
}

build {
  source "amazon-ebs.debian" {
    name          = "amd64"
    instance_type = var.instance_type == "" ? "t3.small" : var.instance_type
    ami_name      = "etcd-asg-agent-debian${var.debian_version}-amd64-${local.at}"
    tags          = merge({ Name = "etcd-asg-agent", base = "{{ .SourceAMIName }}", architecture = "amd64" }, var.tags)

    source_ami_filter {
      owners      = local.has_own_base ? [] : [local.debian]
      most_recent = true
      filters = {
        name                = local.has_own_base ? "*" : "debian-${var.debian_version}-amd64-${var.base_image_version}"
        architecture        = "x86_64"
        root-device-type    = "ebs"
        virtualization-type = "hvm"
      }
    }
  }

  source "amazon-ebs.debian" {
    name          = "arm64"
    instance_type = var.instance_type == "" ? "t4g.small" : var.instance_type
    ami_name      = "etcd-asg-agent-debian${var.debian_version}-arm64-${local.at}"
    tags          = merge({ Name = "etcd-asg-agent", base = "{{ .SourceAMIName }}", architecture = "arm64" }, var.tags)

    source_ami_filter {
      owners      = local.has_own_base ? [] : [local.debian]
      most_recent = true
      filters = {
        name                = local.has_own_base ? "*" : "debian-${var.debian_version}-arm64-${var.base_image_version}"
        architecture        = "arm64"
        root-device-type    = "ebs"
        virtualization-type = "hvm"
      }
    }
  }

  provisioner "shell" {
    script          = "${path.root}/image/check-base"
    execute_command = "${local.by_the_shell} ${var.debian_version}"
  }

  # cloud-init exits with 2 if it has finished with warnings.
  provisioner "shell" {
    inline          = ["mkdir ${local.uploaded}", "! command -v cloud-init >/dev/null || sudo cloud-init status --wait || [ $? = 2 ]"]
    execute_command = local.by_the_shell
  }

  provisioner "file" {
    source      = "${path.root}/image/"
    destination = local.uploaded
  }

  provisioner "file" {
    source      = "${path.root}/../systemd/volumes"
    destination = local.uploaded
  }

  provisioner "file" {
    sources     = concat(["${path.root}/install-etcd"], local.packages, local.etcd_files)
    destination = "${local.uploaded}/"
  }

  # Installs everything, removes machine-specific state, and runs the self-check. A failed check fails the build.
  provisioner "shell" {
    inline          = ["sudo bash ${local.uploaded}/provision --packages ${local.uploaded} ${local.options}"]
    execute_command = local.by_the_shell
  }

  # Records the image's contents. Two images with equal manifests are identical.
  provisioner "shell" {
    inline          = ["sudo /opt/etcd-asg-agent/python/bin/python3 -IS ${local.uploaded}/manifest.py > ${local.uploaded}.manifest", "sudo rm -rf ${local.uploaded}"]
    execute_command = local.by_the_shell
  }

  provisioner "file" {
    direction   = "download"
    source      = "${local.uploaded}.manifest"
    destination = "dist/image-${source.name}.manifest"
  }

  post-processor "manifest" {
    output = "dist/images.json"
  }
}
