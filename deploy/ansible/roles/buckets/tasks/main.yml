- name: Copy the package
  ansible.builtin.copy:
    src: "{{ buckets_package }}"
    dest: /var/cache/buckets.deb
    owner: root
    group: root
    mode: "0644"

# The package does not restart a running node.
- name: Install the package
  ansible.builtin.apt:
    deb: /var/cache/buckets.deb
    # To go back to the previous version.
    allow_downgrade: true

- name: Look for formatted disks
  ansible.builtin.stat:
    path: "{{ item.path }}/.buckets.sys/format.json"
  loop: "{{ buckets_disks }}"
  register: buckets_formats

- name: See whether the deployment runs
  ansible.builtin.uri:
    url: "http://127.0.0.1:{{ buckets_port }}/ready"
  register: buckets_running
  failed_when: false

- name: Stop if the disks of a node are lost
  ansible.builtin.assert:
    that: buckets_is_formatted or not buckets_deployment_runs
    fail_msg: >-
      The deployment runs, and no disk of this node is formatted. If they are not mounted, mount them. If they are new: see "A node is down"
      in docs/reference/runbooks.md, and "Add nodes" in docs/reference/scaling.md.

# The check before this one has to know all nodes.
- name: Stop if nodes are left out
  ansible.builtin.assert:
    that: buckets_is_formatted or groups['buckets'] | difference(ansible_play_hosts_all) | length == 0
    fail_msg: No disk of this node is formatted. Run the playbook without --limit, so that it sees whether the deployment runs.

- name: Prepare the disks of a new node
  ansible.builtin.include_tasks: disks.yml
  when: not buckets_is_formatted

- name: Write the cluster file
  ansible.builtin.include_tasks: cluster.yml

- name: Write the settings
  ansible.builtin.template:
    src: node.toml.j2
    dest: /etc/buckets/node.toml
    owner: root
    group: buckets
    mode: "0640"
  diff: false

- name: Format the disks of a new node
  ansible.builtin.command:
    argv: [runuser, -u, buckets, --, bucketsctl, format, --cluster, /etc/buckets/cluster.toml, --node, "{{ buckets_node }}"]
  when: not buckets_is_formatted
  changed_when: true

- name: Start the node
  ansible.builtin.systemd_service:
    name: bucketsd
    state: started
    enabled: true

# An earlier run may have ended between the drain and the restart.
- name: End a drain that was left
  ansible.builtin.command: "bucketsctl node undrain {{ buckets_node }}"
  when: groups['buckets'] | length > 1
  changed_when: false
  failed_when: false

- name: Wait until the node is ready
  ansible.builtin.uri:
    url: "http://127.0.0.1:{{ buckets_port }}/ready"
  register: buckets_ready
  until: buckets_ready.status == 200
  retries: 60
  delay: 2
