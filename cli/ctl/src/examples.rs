//! The `Examples:` sections of the help, one constant for each command. `tests/help.rs` parses every example.

pub(crate) const CTL: &str = "\
Examples:
  # Check a local cluster started with `predis up`
  predis ctl cluster status --addr 127.0.0.1:7201

  # Connect with TLS and a token
  predis ctl nodes --addr cache-1:7379 --tls-ca ca.crt --token-file admin.token

  # Save these settings, so that later commands need no flags
  predis ctl context add prod --addr cache-1:7379 --tls-ca ca.crt --token-file admin.token

  # Print JSON for a script
  predis ctl tenants list --json";

pub(crate) const CLUSTER: &str = "\
Examples:
  # Show the state of the cluster
  predis ctl cluster status

  # Take a node out of service for maintenance, then bring it back
  predis ctl cluster drain cache-3
  predis ctl cluster activate cache-3

  # Remove a node permanently
  predis ctl cluster leave cache-3";

pub(crate) const CLUSTER_STATUS: &str = "\
Examples:
  # Include every partition
  predis ctl cluster status --partitions

  # Inspect a cluster that has lost its Raft majority
  predis ctl cluster status --stale";

pub(crate) const CLUSTER_WAIT: &str = "\
Examples:
  # After adding a node, wait up to ten minutes for rebalancing
  predis ctl cluster wait --timeout 10m";

pub(crate) const CLUSTER_DRAIN: &str = "\
Examples:
  # Drain a node and wait until it is empty
  predis ctl cluster drain cache-3

  # Start draining node 3 and return at once
  predis ctl cluster drain 3 --no-wait";

pub(crate) const CLUSTER_LEAVE: &str = "\
Examples:
  # Scale down by one node
  predis ctl cluster leave cache-3 --timeout 30m";

pub(crate) const CLUSTER_SHRINK: &str = "\
Examples:
  # Scale down to three nodes
  predis ctl cluster shrink --keep cache-1,cache-2,cache-3";

pub(crate) const CLUSTER_WEIGHT: &str = "\
Examples:
  # Give a node twice the default share
  predis ctl cluster weight cache-3 200";

pub(crate) const CLUSTER_FORGET: &str = "\
Examples:
  # Remove a node whose machine is gone
  predis ctl cluster forget cache-3";

pub(crate) const CLUSTER_ACCEPT_LOSS: &str = "\
Examples:
  # See what would happen, then do it
  predis ctl cluster accept-loss
  predis ctl cluster accept-loss --yes";

pub(crate) const CLUSTER_RECOVER: &str = "\
Examples:
  # See what failing over to region us would lose, then do it
  predis ctl cluster recover us --lost eu-1,eu-2
  predis ctl cluster recover us --lost eu-1,eu-2 --yes";

pub(crate) const CLUSTER_RECOVER_MAJORITY: &str = "\
Examples:
  # Ask a surviving node what would happen, then do it
  predis ctl cluster recover-majority --addr us-1:7379 --lost eu-1,eu-2
  predis ctl cluster recover-majority --addr us-1:7379 --lost eu-1,eu-2 --yes";

pub(crate) const NODES: &str = "\
Examples:
  # List all nodes
  predis ctl nodes

  # Show one node in detail
  predis ctl nodes cache-3";

pub(crate) const PARTITIONS: &str = "\
Examples:
  # List the partitions that have a replica on one node
  predis ctl partitions --node cache-3";

pub(crate) const TOPOLOGY: &str = "\
Examples:
  # Watch routing change during a failover
  predis ctl topology --follow";

pub(crate) const TENANTS: &str = "\
Examples:
  # Create a tenant and a user for it
  predis ctl tenants create shop --memory 2gb
  predis ctl users create shop-app --tenant shop

  # List the tenants and their quotas
  predis ctl tenants list";

pub(crate) const TENANTS_CREATE: &str = "\
Examples:
  # A cache with 2 GB on each node
  predis ctl tenants create shop --memory 2gb --policy lru

  # A tenant with replicated writes and multi-key commands on any keys
  predis ctl tenants create jobs --ack quorum --placement colocated";

pub(crate) const TENANTS_UPDATE: &str = "\
Examples:
  # Raise the memory budget and remove the rate limit
  predis ctl tenants update shop --memory 4gb --max-ops none";

pub(crate) const USERS: &str = "\
Examples:
  # Create a read-only user
  predis ctl users create reports --role read_only

  # Replace the user's token
  predis ctl users rotate reports

  # Lock the user out
  predis ctl users update reports --disable";

pub(crate) const USERS_CREATE: &str = "\
Examples:
  # An application user in the tenant shop
  predis ctl users create shop-app --tenant shop

  # An admin whose token goes into a file and expires in 90 days
  predis ctl users create alice --role admin --token-out alice.token --expires 90d";

pub(crate) const USERS_ROTATE: &str = "\
Examples:
  # Give clients a day to switch to the new token
  predis ctl users rotate shop-app --overlap 1d --token-out shop-app.next";

pub(crate) const USERS_TOKEN: &str = "\
Examples:
  # Add a second token, and revoke it later
  predis ctl users token add shop-app --token-id staging
  predis ctl users token revoke shop-app staging";

pub(crate) const CONFIG: &str = "\
Examples:
  # List all settings
  predis ctl config get

  # Change a setting, then reset it
  predis ctl config set evict-for-moves yes
  predis ctl config unset evict-for-moves";

pub(crate) const MODELS: &str = "\
Examples:
  # Compare eviction policies on live traffic
  predis ctl models shadows

  # Upload a candidate built from live traffic, and list all models
  predis ctl models train
  predis ctl models list

  # Roll back the production model whose ID starts with 3fa9
  predis ctl models roll-back 3fa9 --reason regression";

pub(crate) const MODELS_LEARN: &str = "\
Examples:
  # Save a model of the tenant shop
  predis ctl models learn --tenant shop --out shop.json";

pub(crate) const MODELS_ADD: &str = "\
Examples:
  # Upload a model for the tenant shop
  predis ctl models add shop.json --tenant shop";

pub(crate) const EXPERIMENTS: &str = "\
Examples:
  # Test the model whose ID starts with 3fa9, then promote it
  predis ctl experiments start 3fa9
  predis ctl experiments show 3fa9
  predis ctl experiments promote 3fa9

  # List the results of all experiments
  predis ctl experiments";

pub(crate) const EXPERIMENTS_START: &str = "\
Examples:
  # Test a model on 5% of the keys for at most 12 hours
  predis ctl experiments start 3fa9 --share 5% --max-duration 12h";

pub(crate) const ROLLOUTS: &str = "\
Examples:
  # Move the partitions from the group blue to the group green
  predis ctl rollouts start --from blue --to green

  # Check on the rollout, and roll it back
  predis ctl rollouts status
  predis ctl rollouts back";

pub(crate) const ROLLOUTS_START: &str = "\
Examples:
  # Move a quarter of the partitions at a time, monitoring each step for a minute
  predis ctl rollouts start --from blue --to green --step 25% --every 1m

  # Run a 10% canary, then complete the rollout
  predis ctl rollouts start --from blue --to green --until 10%
  predis ctl rollouts resume";

pub(crate) const METRICS: &str = "\
Examples:
  # Show the memory metrics of every node
  predis ctl metrics memory";

pub(crate) const HOTKEYS: &str = "\
Examples:
  # Show the 10 most accessed keys
  predis ctl hotkeys --count 10

  # Show the largest keys in use
  predis ctl hotkeys --big";

pub(crate) const WHOAMI: &str = "\
Examples:
  # Check which user the current context acts as
  predis ctl whoami";

pub(crate) const AUDIT: &str = "\
Examples:
  # Show the last 20 changes and denied requests
  predis ctl audit --limit 20";

pub(crate) const BACKUP: &str = "\
Examples:
  # Create a backup, check it, and restore it
  predis ctl backup create --to backups/monday
  predis ctl backup verify backups/monday
  predis ctl backup restore --from backups/monday --overwrite";

pub(crate) const BACKUP_CREATE: &str = "\
Examples:
  # Back up the whole cluster
  predis ctl backup create --to backups/monday

  # Back up to a bucket, with the credentials in the provider's usual variables
  predis ctl backup create --to s3://acme-backups/monday";

pub(crate) const BACKUP_SCHEDULE: &str = "\
Examples:
  # Back up every six hours, and keep a week of backups
  predis ctl backup schedule --to s3://acme-backups/cache --every 6h --keep 28

  # List them, and restore the newest into a new cluster
  predis ctl backup list s3://acme-backups/cache
  predis ctl backup restore --from s3://acme-backups/cache --other-cluster";

pub(crate) const BACKUP_RESTORE: &str = "\
Examples:
  # Restore into a new, empty cluster
  predis ctl backup restore --from backups/monday --other-cluster

  # Restore into the original cluster, over its current keys
  predis ctl backup restore --from backups/monday --overwrite";

pub(crate) const IMPORT: &str = "\
Examples:
  # Import an RDB file
  predis ctl import dump.rdb

  # Replicate a running server. To finish, stop its writers and press Ctrl-C
  predis ctl import redis://old-cache:6379 --source-password-file password

  # Replace the tenant's keys with those in Redis's append-only files
  predis ctl import --replace appendonlydir";

pub(crate) const EXPORT: &str = "\
Examples:
  # Write the default tenant to a file that Redis loads
  predis ctl export dump.rdb

  # Write one tenant of a backup, for Valkey
  predis ctl export shop.rdb --tenant shop --backup backups/monday --dialect valkey";

pub(crate) const WATCH: &str = "\
Examples:
  # Stream changes as one JSON object per line
  predis ctl watch --json";

pub(crate) const CONTEXT: &str = "\
Examples:
  # Save a cluster's address and make it the default
  predis ctl context add local --addr 127.0.0.1:7201
  predis ctl context use local

  # Use a context for a single command
  predis ctl nodes --context local";

pub(crate) const CONTEXT_ADD: &str = "\
Examples:
  # Save a cluster that requires TLS and a token
  predis ctl context add prod --addr cache-1:7379 --tls-ca ca.crt --token-file admin.token";

pub(crate) const DOCTOR: &str = "\
Examples:
  # Diagnose the server at 127.0.0.1:6379
  predis doctor

  # Diagnose a server that requires a password, with a larger sample
  predis doctor cache-1:6379 --token-file password --sample 5000";

pub(crate) const FEDERATE: &str = "\
Examples:
  # Print the public key for the roster
  predis federate key

  # Contribute this cluster's model to round 1, and upload the result
  predis ctl models learn --out own.json
  predis federate round 1 --roster roster.toml --exchange shared --model own.json --out common.json
  predis ctl models add common.json";

pub(crate) const FEDERATE_ROUND: &str = "\
Examples:
  # Contribute own.json to round 1, and write the shared model to common.json
  predis federate round 1 --roster roster.toml --exchange shared --model own.json --out common.json";

pub(crate) const COMPLIANCE: &str = "\
Examples:
  # Check the cluster against SOC 2, and write a printable report
  predis compliance check --standard soc2 --token-file admin.token --html soc2.html";

pub(crate) const EVIDENCE: &str = "\
Examples:
  # Collect the evidence in the new directory review
  predis evidence --out review --token-file admin.token

  # Also run the licence check and the fault simulator in a source checkout
  predis evidence --out full-review --token-file admin.token --source predis";
