"""What the project assumes of AWS. The report gives each a verdict."""

from enum import StrEnum

MOST_DETOUR_S = 180
MOST_MOVE_S = 540
MOST_PAUSE_S = 30
MOST_LOSS_S = 10
"""The log archive's interval, and the 7 s of a takeover if EC2 ends the shipping instance first."""


class Assumption(StrEnum):
    MODULE = "AWS accepts the module; the image boots, and its agent completes the launching hook"
    FORMS = "The instance role, SSM and KMS suffice for three voters with TLS, and for a snapshot"
    ARBITER = "S3 refuses a second conditional write of a record, and the bucket's policy a plain write or a deletion"
    BY_NAME = "The groups' tags lead `--cluster` to the published settings"
    ISSUES = "The key's policy lets a role or user in `tls_operators` issue certificates"
    DELIVERS = "The instance role publishes a declared client's files, and the client's policy reads them"
    SEPARATES = "KMS keeps that client from the CA and another client's files, although its role may read them"
    AUTHENTICATES = "An operator's machine reaches each agent, and logs in to etcd without a password"
    SENDS = "The instance role and the subnets let the agents send the metric that the alarms read"
    ALARMS = "The alarm `needs-operator` fires for a lasting warning, and clears after the repair; `urgent` stays quiet"
    SILENCE = "The alarm `urgent` fires while no agent sends the metric, and clears afterwards"
    REPLACES = "The group replaces a terminated leader and no other instance; its member is removed; no write is lost"
    CHECKS = "Each instance passes the load balancer's checks of etcd's and of the agent's `/readyz`"
    CARRIES = "The load balancer's name leads to every voter, and their certificates are valid for it"
    DETOURS = f"The load balancer avoids a dead member within {MOST_DETOUR_S} s, and uses its replacement"
    REFRESHES = "A new launch template starts an instance refresh, which keeps three instances in service"
    KEEPS_SERVING = f"A refresh loses no write, and pauses writes for at most {MOST_PAUSE_S} s"
    STARTS_IN_HOOK = "The instance role starts stopped instances in their terminating hooks, and they lose no write"
    RETURNS = "After all instances end without a shutdown, new ones restore the cluster without an operator"
    ARCHIVES = f"That loses only the last writes, of at most {MOST_LOSS_S} s"
    HOOK_HOLDS = "The terminating hook holds the last voter until it has saved its log: a scale to zero loses no write"
    STAYS_CLOSED = "A cluster that is restored from the bucket still refuses a write outside the client's prefix"
    KEEPS = "The instance role creates and attaches kept volumes, and a refresh moves the data onto them"
    MOVES = f"A stopped instance's member moves with its kept volume within {MOST_MOVE_S} s, before its hook times out"
    OUTLASTS = "After all instances end without a shutdown, new ones attach the same kept volumes, and serve"
    KEEPS_WRITES = "With kept volumes, none of these events loses a write"
    DESTROYS = "A forced `terraform destroy` removes the cluster and its bucket"

    # No scenario tries these.
    STAYS_DEAD = "A terminated instance never runs again, and EBS keeps what was synced"
    DELAYS = "The terminating hook of a stopped or hung instance takes a heartbeat"
    REBOOTS = "EC2 forces the reboot of a hung instance, also in its terminating hook"
    GRANTS = "The instance role starts an instance whose volumes have a customer managed key"
    RESETS = "The load balancer resets the open connections of an unhealthy or deregistered member"
    HUNG = "EC2 reports a hung instance as impaired, and its group replaces it"
    GRACE = "After `hung_grace`, a replacement lets its group terminate a hung majority"
    ASKS = "With `replace_unhealthy`, the group replaces an instance that its agent marks as unhealthy"
    VERSIONS = "Old versions and Object Lock keep deleted backups for `--as-of`"
    COPIES = "S3 replicates the backups into the copy, and reports its failures"
    PEOPLE = "The policies of a viewer and an operator suffice, also for Session Manager"
    OTHER_ALARMS = "The other CloudWatch alarms fire, an alarm's email arrives, and the dashboard shows its graphs"
    OTHERS = "Spot notices, warm pools, root volume replacement and Route 53 work as documented"
