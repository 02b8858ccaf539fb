variable "region" {
  description = "The AWS region."
  type        = string
  default     = "eu-west-1"
}

variable "name" {
  description = "The cluster's name. It names all resources, the value of the tag etcd-cluster, and the folder in the bucket."
  type        = string
  default     = "etcd"
}

variable "vpc_id" {
  description = "The ID of an existing VPC. It cannot be changed on a running cluster."
  type        = string
}

variable "subnets" {
  description = "Private subnets by availability zone, such as { \"eu-west-1a\" = \"subnet-0abc\" }. Three zones survive the loss of one."
  type        = map(string)
}

variable "image_id" {
  description = "An AMI with etcd and the agent in it (packer/)."
  type        = string
}

variable "size" {
  description = "The number of members: 1, 3, 5 or 7. 0: no instances; a live cluster stops."
  type        = number
  default     = 3
}

variable "one_group_per_zone" {
  description = "One Auto Scaling group per zone, instead of one over all zones."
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
}

variable "data_volumes" {
  description = "launch-template: each data volume is deleted with its instance, and a replacement joins as a new member. kept: the volumes outlive their instances and `terraform destroy`, and a replacement takes one over (docs/tasks/volumes.md)."
  type        = string
  default     = "launch-template"
}

variable "root_device" {
  description = "The root disk's device name in the AMI. Empty: read from the AMI, or /dev/xvda if image_id is resolve:ssm:…. Set it if the AMI is deregistered."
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
}

variable "object_lock_days" {
  description = "S3 Object Lock in governance mode: no version can be deleted for this many days after its upload. 0: new uploads are not locked. It can be set on a live cluster."
  type        = number
  default     = 0
}

variable "tls" {
  description = "ca: the agents issue their own certificates from a CA in Parameter Store; files: boot_script puts yours on each instance; or off. With ca and files, clients need certificates too. Null: ca, but `plan` asks for the mode with adopt, or if the cluster was not created with ca. Change it only through tls_also (docs/tasks/tls.md)."
  type        = string
  default     = null
}

variable "tls_also" {
  description = "During a change of tls, the other mode, which the members accept too: off, files or ca (docs/tasks/tls.md). Empty: none."
  type        = string
  default     = ""
}

variable "tls_names" {
  description = "Further DNS names for the members' certificates, with tls = ca. They always have the load balancer's name, and that of zone_id. Clients can use a new name once the instance refresh has finished."
  type        = list(string)
  default     = []
}

variable "http_tls" {
  description = "Serve the agent's port, 9379, over HTTPS. Prometheus then needs the cluster's CA. Null: on unless tls is off, but `plan` asks for the value if the cluster was created with the other one."
  type        = bool
  default     = null
}

variable "clients" {
  description = "The clients for which the agents keep an etcd user and renewed files: { app = { prefixes = [\"/app/\"], roles = [\"app\"] } }. Each field is optional: prefixes to read and write, read_prefixes, admin for etcd's role root, gateway for a login by password, and the IAM roles that may fetch the files. It needs tls = ca. A change replaces no instance (docs/tasks/declared-clients.md)."
  type        = any
  default     = {}
}

variable "operators" {
  description = "The cluster's operators: { roles = [\"on-call\"], security_group = \"sg-0ops\", cidr_blocks = [\"10.8.0.0/16\"] }. Each field is optional. The IAM roles get the operator policy, which includes the CA's key. The group and the blocks reach the client, agent and metrics ports, and with TLS the peer port. Null: none, and no policy is created."
  type        = any
  default     = null
}

variable "tls_operators" {
  description = "ARNs of the IAM roles and users that may use the certificate authority, beside the instances and operators.roles. The key's policy then denies it to all others, administrators too. It also denies them the files of a client with admin, except to that client's roles. Empty: IAM policies alone decide."
  type        = list(string)
  default     = []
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
  description = "An internal load balancer in front of the members that serve."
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
}

variable "iam_role_path" {
  description = "The IAM path of the instance role and its instance profile. It cannot be changed once the role exists."
  type        = string
  default     = "/"
  nullable    = false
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

variable "aws_endpoint" {
  description = "An emulator's address, for trying this out without AWS. Empty: AWS."
  type        = string
  default     = ""
}
