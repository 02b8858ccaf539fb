variable "name" {
  description = "The cluster's name, of up to 24 lower-case letters, digits and hyphens. It names all resources, the value of the tag etcd-cluster, and the folder in the bucket."
  type        = string

  validation {
    condition     = can(regex("^[a-z0-9]([a-z0-9-]{0,22}[a-z0-9])?$", var.name))
    error_message = "name must be 1 to 24 lower-case letters, digits and hyphens, beginning and ending with a letter or digit: a load balancer's name may have 32."
  }
}

variable "vpc_id" {
  description = "The ID of an existing VPC. It cannot be changed on a running cluster."
  type        = string
}

variable "subnets" {
  description = "Private subnets by availability zone: { \"eu-west-1a\" = \"subnet-0abc\", … }. They need a route to S3, EC2 and Auto Scaling, and for the default TLS mode, ca, to SSM: docs/tasks/terraform.md."
  type        = map(string)

  validation {
    condition     = length(var.subnets) > 0
    error_message = "subnets must name at least one; three zones survive the loss of one."
  }
}

variable "image_id" {
  description = "An AMI with etcd and the agent in it (packer/), which another account may own. A new one rolls through the cluster by instance refresh."
  type        = string
}

variable "size" {
  description = "The number of members: 1, 3, 5 or 7. An even number tolerates no more failures than the odd one below it. 0: no instances, as in a second site that is not needed yet; a live cluster stops."
  type        = number
  default     = 3

  validation {
    condition     = contains([0, 1, 3, 5, 7], var.size)
    error_message = "size must be 1, 3, 5 or 7, or 0 for no instances."
  }
}

variable "one_group_per_zone" {
  description = "One Auto Scaling group per zone: each zone keeps its share whatever happens to the others. Together they form one cluster."
  type        = bool
  default     = false
}

variable "instance_type" {
  description = "The EC2 instance type. For etcd, steady disk and network latency matter more than cores."
  type        = string
  default     = "m6i.large"
}

variable "check_account" {
  description = "Let `plan` fail if the vCPU quota is too low, or if instance_type does not fit the zones or the image. The deployer needs more rights for it: docs/tasks/terraform.md."
  type        = bool
  default     = false
}

variable "data_volume" {
  description = "The gp3 volume for etcd's data. With data_volumes = kept, the values apply only to new volumes, and the device is ignored."
  type = object({
    device     = optional(string, "/dev/xvdb")
    size_gib   = optional(number, 20)
    iops       = optional(number, 3000)
    throughput = optional(number, 125)
  })
  default = {}

  validation {
    condition     = can(regex("^/dev/(sd|xvd)[b-z]$", var.data_volume.device))
    error_message = "data_volume.device must be like /dev/xvdb: a name that EC2 gives to a volume, and not that of the root disk."
  }
}

variable "data_volumes" {
  description = "launch-template: each data volume is deleted with its instance, and a replacement joins as a new member. kept: the volumes outlive their instances and `terraform destroy`, and a replacement takes one over (docs/tasks/volumes.md)."
  type        = string
  default     = "launch-template"

  validation {
    condition     = contains(["launch-template", "kept"], var.data_volumes)
    error_message = "data_volumes must be launch-template or kept."
  }
}

variable "root_device" {
  description = "The root disk's device name in the AMI. Empty: read from the AMI, or /dev/xvda if image_id is resolve:ssm:…. Set it if the AMI is deregistered, no longer shared, or hidden by Allowed AMIs. The module then checks nothing of the image, and gives the root disk 10 GiB."
  type        = string
  default     = ""
}

variable "bucket_name" {
  description = "The bucket's name. Empty: NAME-etcd-ACCOUNT. It cannot be changed once the cluster is formed."
  type        = string
  default     = ""
}

variable "prefix" {
  description = "Everything is written below PREFIX/NAME/ in the bucket. It cannot be changed once the cluster is formed."
  type        = string
  default     = "etcd"

  validation {
    condition     = can(regex("^/?[A-Za-z0-9_-]+(/[A-Za-z0-9_-]+)*/?$", var.prefix))
    error_message = "prefix must be like \"etcd\" or \"team/etcd\": letters, digits, _ and -, with single slashes between."
  }
}

variable "kms_key_arn" {
  description = "The KMS key that encrypts the bucket, kept volumes and the certificate authority. Empty: a new one. It cannot be changed once the bucket exists."
  type        = string
  default     = ""
}

variable "old_version_days" {
  description = "How long a deleted snapshot, and a deleted chunk of the log archive, can be brought back. Fewer days cost less. Neither is shorter than object_lock_days."
  type = object({
    snapshots = optional(number, 14)
    log       = optional(number, 3)
  })
  default = {}

  validation {
    condition     = alltrue([for days in values(var.old_version_days) : days >= 1 && days == floor(days)])
    error_message = "old_version_days must be whole days, at least 1."
  }
}

variable "object_lock_days" {
  description = "S3 Object Lock in governance mode: no version can be deleted for this many days after its upload. 0: new uploads are not locked. It can be set on a live cluster."
  type        = number
  default     = 0

  validation {
    condition     = var.object_lock_days >= 0 && var.object_lock_days == floor(var.object_lock_days)
    error_message = "object_lock_days must be whole days, or 0 for no lock."
  }
}

variable "tls" {
  description = "ca: the agents issue their own certificates from a CA in Parameter Store; files: boot_script puts yours on each instance; or off. With ca and files, clients need certificates too. Null: ca, but `plan` asks for the mode with adopt, or if the cluster was not created with ca. Change it only through tls_also (docs/tasks/tls.md)."
  type        = string
  default     = null

  validation {
    condition     = var.tls == null ? true : contains(["off", "files", "ca"], var.tls)
    error_message = "tls must be off, files or ca."
  }
}

variable "tls_also" {
  description = "During a change of tls, the other mode, which the members accept too: off, files or ca (docs/tasks/tls.md). Empty: none."
  type        = string
  default     = ""

  validation {
    condition     = contains(["", "off", "files", "ca"], var.tls_also)
    error_message = "tls_also must be empty, off, files or ca."
  }
}

variable "tls_names" {
  description = "Further DNS names for the members' certificates, with tls = ca. They always have the load balancer's name, and that of zone_id. Clients can use a new name once the instance refresh has finished."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for each in var.tls_names : can(regex("^(\\*\\.)?[A-Za-z0-9-]+(\\.[A-Za-z0-9-]+)*$", each))])
    error_message = "tls_names must be DNS names, like etcd.example.internal or *.etcd.example.internal, without a scheme, a port or a final dot."
  }
}

variable "http_tls" {
  description = "Serve the agent's port, 9379, over HTTPS. Prometheus then needs the cluster's CA. Null: on unless tls is off, but `plan` asks for the value if the cluster was created with the other one."
  type        = bool
  default     = null
}

# With a type, Terraform would drop a mistyped field without a word, and the client would lose its rights.
variable "clients" {
  description = "The clients for which the agents keep an etcd user and renewed files: { app = { prefixes = [\"/app/\"], roles = [\"app\"] } }. Each field is optional: prefixes to read and write, read_prefixes, admin for etcd's role root, gateway for a login by password, and the IAM roles that may fetch the files. It needs tls = ca. A change replaces no instance (docs/tasks/declared-clients.md)."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = try(alltrue([for name in keys(var.clients) : length(setsubtract(keys(var.clients[name]), ["prefixes", "read_prefixes", "admin", "gateway", "roles"])) == 0]), false)
    error_message = "clients must be like { app = { prefixes = [\"/app/\"], roles = [\"app\"] } }. A client's only other fields are read_prefixes, admin and gateway."
  }

  validation {
    condition     = try(alltrue([for name in keys(var.clients) : can(regex("^[A-Za-z0-9][A-Za-z0-9._-]{0,45}$", name))]), true)
    error_message = "A name in clients must have at most 46 letters, digits and ._-, and begin with a letter or a digit."
  }

  validation {
    condition = try(alltrue([
      for client in var.clients : alltrue([for each in setunion(try(client.prefixes, []), try(client.read_prefixes, [])) : length(tostring(each)) > 0])
    ]), false)
    error_message = "In clients, prefixes and read_prefixes must be lists like [\"/app/\"], without an empty prefix. For all keys, set admin = true."
  }

  validation {
    condition     = try(alltrue([for client in var.clients : tobool(try(client.admin, false)) != null && tobool(try(client.gateway, false)) != null]), false)
    error_message = "In clients, admin and gateway must be true or false."
  }

  # The agents would refuse the whole list.
  validation {
    condition     = try(!anytrue([for client in var.clients : try(client.admin, false) && try(client.gateway, false)]), true)
    error_message = "In clients, a client with gateway cannot have admin, because tls_operators could not guard its password. Give it prefixes."
  }

  validation {
    condition     = try(alltrue([for client in var.clients : alltrue([for each in toset(try(client.roles, [])) : can(regex("^[\\w+=,.@-]+$", each))])]), false)
    error_message = "In clients, roles must be a list of names of IAM roles, like [\"app\"], without a path or an ARN."
  }
}

variable "operators" {
  description = "The cluster's operators: { roles = [\"on-call\"], security_group = \"sg-0ops\", cidr_blocks = [\"10.8.0.0/16\"] }. Each field is optional. The IAM roles get the operator policy, which includes the CA's key. The group and the blocks reach the client, agent and metrics ports, and with TLS the peer port. Null: none, and no policy is created."
  type        = any
  default     = null

  validation {
    condition     = var.operators == null || try(length(setsubtract(keys(var.operators), ["roles", "security_group", "cidr_blocks"])) == 0, false)
    error_message = "operators must be like { roles = [\"on-call\"], security_group = \"sg-0ops\" }. Its only other field is cidr_blocks."
  }

  validation {
    condition     = try(alltrue([for each in toset(try(var.operators.roles, [])) : can(regex("^[\\w+=,.@-]+$", each))]), false)
    error_message = "operators.roles must be a list of names of IAM roles, like [\"on-call\"], without a path or an ARN."
  }

  validation {
    condition     = try(startswith(try(var.operators.security_group, "sg-"), "sg-"), false)
    error_message = "operators.security_group must be one security group's ID, like \"sg-0ops\". For none, leave the field out."
  }

  validation {
    condition     = try(alltrue([for each in toset(try(var.operators.cidr_blocks, [])) : can(cidrhost(each, 0))]), false)
    error_message = "operators.cidr_blocks must be a list of CIDR blocks, like [\"10.8.0.0/16\"]."
  }
}

variable "tls_operators" {
  description = "ARNs of the IAM roles and users that may use the certificate authority, beside the instances and operators.roles. The key's policy then denies it to all others, administrators too. It also denies them the files of a client with admin, except to that client's roles. Empty: IAM policies alone decide."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for each in var.tls_operators : can(regex("^arn:[a-z-]+:iam::[0-9]{12}:(role|user)/.+$", each))])
    error_message = "tls_operators must be ARNs of IAM roles or users, like arn:aws:iam::123456789012:role/ops. For a session (assumed-role), name its role, with its path."
  }
}

variable "boot_script" {
  description = "Shell commands that run as root at an instance's first boot, before the agent starts: to fetch certificates or a password, for example. They become part of the user data, so put no secret into them."
  type        = string
  default     = ""
}

variable "adopt" {
  description = "Form no cluster: the instances wait for `etcd-asg-agent adopt`, and `apply` does not wait for them (docs/get-started/move-in.md). Set it before the first apply, and set tls too."
  type        = bool
  default     = false
}

variable "unmanaged_members" {
  description = "The members outside the group during `adopt` or `release`. They may reach the group's client and peer ports. Each security group, which must exist already, also admits the group on `ports`."
  type = object({
    cidr_blocks        = optional(list(string), [])
    security_group_ids = optional(list(string), [])
    ports              = optional(list(number), [2379, 2380])
  })
  default = {}
}

variable "replace_unhealthy" {
  description = "Let the agents replace an instance whose etcd cannot run or stays stalled, while the other members have a quorum. The instance role gets autoscaling:SetInstanceHealth for it."
  type        = bool
  default     = true
  nullable    = false
}

variable "metrics_port" {
  description = "etcd's port for metrics, and for the load balancer's health check. It cannot be changed on a running cluster."
  type        = number
  default     = 2381
  nullable    = false
}

variable "settings" {
  description = "Further settings of the agent, as TOML, which the instances get unchanged. For a value that belongs into one of the module's variables, `plan` names that variable."
  type        = string
  default     = ""

  validation {
    condition     = !can(regex("(?m)^END_OF_CONFIG\\r?$", var.settings))
    error_message = "settings must have no line END_OF_CONFIG, because that ends the file in the instances' user data."
  }
}

variable "client_cidr_blocks" {
  description = "CIDR blocks that may reach etcd's client port."
  type        = list(string)
  default     = []
}

variable "client_security_groups" {
  description = "Security groups whose members may reach etcd's client port, each under a label of your choice: { app = aws_security_group.app.id }."
  type        = map(string)
  default     = {}

  validation {
    condition     = length(distinct(values(var.client_security_groups))) == length(var.client_security_groups)
    error_message = "client_security_groups must name each group once: AWS rejects a second rule for it."
  }
}

variable "metrics_cidr_blocks" {
  description = "CIDR blocks that may reach the agent's port (metrics, status), etcd's metrics, and the node exporter."
  type        = list(string)
  default     = []
}

variable "metrics_security_groups" {
  description = "Security groups whose members may reach the ports of metrics_cidr_blocks, each under a label of your choice."
  type        = map(string)
  default     = {}

  validation {
    condition     = length(distinct(values(var.metrics_security_groups))) == length(var.metrics_security_groups)
    error_message = "metrics_security_groups must name each group once: AWS rejects a second rule for it."
  }
}

variable "session_manager" {
  description = "Let operators log in with `aws ssm start-session`. The image must be built with session_manager=true. Changing it replaces no instance."
  type        = bool
  default     = false
}

variable "key_name" {
  description = "The EC2 key pair with which operators log in, as admin. Empty: no login by SSH."
  type        = string
  default     = ""
}

variable "ssh_cidr_blocks" {
  description = "CIDR blocks that may reach the instances' SSH port."
  type        = list(string)
  default     = []
}

variable "load_balancer" {
  description = "An internal Network Load Balancer in front of the members that are ready."
  type        = bool
  default     = true
}

variable "zone_id" {
  description = "A private Route 53 zone in which the load balancer gets the cluster's name. On a running cluster, follow docs/tasks/change.md. Empty: none."
  type        = string
  default     = ""
}

variable "alarm_email" {
  description = "The address that receives the alarms, through an SNS topic that the module creates. Confirm AWS's first email with `aws sns confirm-subscription --authenticate-on-unsubscribe true`, and not by its link. Set this, alarm_topic_arns, or both."
  type        = string
  default     = null

  validation {
    condition     = var.alarm_email == null || can(regex("^[^@\\s,]+@[^@\\s,]+$", var.alarm_email))
    error_message = "alarm_email must be one address, like oncall@example.com. For none, leave it out, and set alarm_topic_arns."
  }
}

variable "alarm_topic_arns" {
  description = "SNS topics of yours that receive the alarms. Without alarm_email this is required, and [] says that the alarms shall have no recipient."
  type        = list(string)
  default     = null
}

variable "launch_timeout_s" {
  description = "How long a new instance may take to become a serving member before it is replaced. Its agent extends the time while the member catches up."
  type        = number
  default     = 1800
}

variable "leave_timeout_s" {
  description = "How long the agent of a terminating instance may be silent before AWS proceeds. The agent sends heartbeats while it has work to do. Existing groups keep their value: docs/tasks/terraform.md."
  type        = number
  default     = 600
}

variable "wait_for_capacity_timeout" {
  description = "How long `apply` waits for every member to serve; \"0\" does not wait."
  type        = string
  default     = "20m"
}

variable "policy_arns" {
  description = "Additional policies for the instance role. The agent needs none of them, unless var.settings enables a feature that docs/tasks/terraform.md lists."
  type        = set(string)
  default     = []
}

variable "iam_role_permissions_boundary" {
  description = "The ARN of the permissions boundary of the instance role. It must allow the role's actions, which docs/how-it-works/security.md lists. Null: none."
  type        = string
  default     = null

  validation {
    condition     = var.iam_role_permissions_boundary == null || can(regex("^(arn:[a-z-]+:iam::[^:]+:policy/.+)?$", var.iam_role_permissions_boundary))
    error_message = "iam_role_permissions_boundary must be the ARN of an IAM policy, like arn:aws:iam::123456789012:policy/boundary."
  }
}

variable "iam_role_path" {
  description = "The IAM path of the instance role and its instance profile. It cannot be changed once the role exists."
  type        = string
  default     = "/"
  nullable    = false

  validation {
    condition     = can(regex("^/([!-~]+/)?$", var.iam_role_path))
    error_message = "iam_role_path must begin and end with a slash, like \"/platform/\"."
  }
}

variable "see_launches" {
  description = "Let the instance role read every launch template in the region, with its user data (the statement ReadTemplates). The agents then also warn of a deleted template, security group or key pair, and not only of a deleted image."
  type        = bool
  default     = false
}

variable "attach_public_policy" {
  description = "Set the public access block of the bucket. false leaves that call out, for an organization that denies it. S3 blocks public access to a new bucket anyway. Before you change it for an existing bucket, read docs/tasks/company-rules.md."
  type        = bool
  default     = true
}

variable "egress_cidr_blocks" {
  description = "Limit the members' outgoing traffic to each other, unmanaged_members, the region's S3, and HTTPS, DNS and NTP in these CIDR blocks, which must hold AWS's other endpoints and the VPC's own DNS and time servers (docs/tasks/company-rules.md). Empty: no limit."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for each in var.egress_cidr_blocks : can(cidrhost(each, 0))])
    error_message = "egress_cidr_blocks must be CIDR blocks, like \"10.0.0.0/16\"."
  }
}

variable "enable_deletion_protection" {
  description = "Protect the load balancer from deletion. Apply false before a destroy, and before you set load_balancer = false."
  type        = bool
  default     = false
}

variable "force_destroy" {
  description = "Let `terraform destroy` delete the bucket with every snapshot in it, locked ones too, and the module's key. Apply it before the destroy."
  type        = bool
  default     = false
}

variable "tags" {
  description = "Tags for all resources, also for instances and volumes, which the provider's default_tags do not reach. A change replaces the instances, one at a time."
  type        = map(string)
  default     = {}
}
