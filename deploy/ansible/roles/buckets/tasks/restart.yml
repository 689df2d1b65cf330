- name: Look for files that are newer than the process
  ansible.builtin.shell: |
    started="$(date -d "$(systemctl show --property ExecMainStartTimestamp --value bucketsd)" +%s)"
    find /usr/bin/bucketsd /etc/buckets/node.toml /etc/buckets/cluster.toml -newerct "@$started"
  register: buckets_newer
  changed_when: false

- name: Restart the node
  when: buckets_newer.stdout | length > 0
  block:
    # Until all disks are there, and nothing has to be repaired.
    - name: Wait until the data is safe
      ansible.builtin.command: bucketsctl info --wait
      changed_when: false

    # Refuses if reads or writes would fail without the node. The exit code 3 means that repairs or uploads still need the node.
    - name: Drain the node
      ansible.builtin.command: "bucketsctl node drain {{ buckets_node }} --timeout 600"
      register: buckets_drain
      until: buckets_drain.rc != 3
      retries: 5
      when: groups['buckets'] | length > 1
      changed_when: true

    - name: Wait for load balancers
      ansible.builtin.pause:
        seconds: "{{ buckets_load_balancer_seconds }}"
      when: groups['buckets'] | length > 1

    - name: Restart bucketsd
      ansible.builtin.systemd_service:
        name: bucketsd
        state: restarted

    - name: Wait until the data is safe again
      ansible.builtin.command: bucketsctl info --wait
      changed_when: false
