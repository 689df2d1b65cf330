# The package on the machine that runs Ansible.
buckets_package: buckets.deb

# Data and parity chunks, and the disks of each machine. Neither can be changed here later: disks are added with `bucketsctl disk add`.
# `device` gets a file system if it has none, and is mounted at `path`. Without `device`, something is mounted there already.
buckets_code: 4+2
buckets_disks: []
buckets_filesystem: xfs

# The cluster file on the machine that runs Ansible. The first run writes it. It holds root's keys and the secret of the deployment: keep
# a copy, and encrypt it (ansible-vault encrypt cluster.toml).
buckets_cluster_file: "{{ inventory_dir }}/cluster.toml"

# How the other nodes and this one call it.
buckets_node: "{{ inventory_hostname }}:9100"
buckets_port: 9000
# /metrics for Prometheus, without credentials: block this port, and that between nodes, for everybody else.
buckets_metrics_port: 9001

# Further lines of node.toml: see docs/reference/configuration.md.
buckets_settings: |
  [log]
  format = "json"

# How long a load balancer takes to notice that a node is drained.
buckets_load_balancer_seconds: 5
