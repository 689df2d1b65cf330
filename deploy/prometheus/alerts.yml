# Critical alerts need immediate action, warnings do not. Every alert names the command to run next.
# A restart causes no alert, and a node that is down causes one warning. Critical are errors that clients see, objects that are lost, and a set
# that tolerates no further failure. If a node has as many chunks as there are parity chunks, that is the case whenever a node is down.
# Each runbook_url is a path in the source of Buckets. To make it a link, put the address of your own copy in front of it.
groups:
  - name: buckets-data
    rules:
      - alert: BucketsDown
        # Without any target, or with another name of the job, no other alert would fire either.
        expr: max(up{job="buckets"}) == 0 or absent(up{job="buckets"})
        for: 1m
        labels: { severity: critical }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-node-is-down"
          summary: "no node responds"
          description: "Check `systemctl status bucketsd` and its log on any node, and the network between the nodes and Prometheus. If Prometheus has no targets, its job must be called `buckets`."
      - alert: BucketsNodeDown
        expr: up{job="buckets"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-node-is-down"
          summary: "{{ $labels.instance }} does not respond"
          description: "No scrape succeeded for five minutes. Check `systemctl status bucketsd` and its log; if the start fails, the last line says why."
      - alert: BucketsNodeUnreachable
        expr: count by (node) (buckets_node_up == 0) unless on () (up{job="buckets"} == 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#two-nodes-cannot-reach-each-other"
          summary: "{{ $labels.node }} is unreachable for {{ $value }} other node(s)"
          description: "Prometheus can reach all nodes, so the cause must be the network between the nodes. `bucketsctl node info {{ $labels.node }}` shows why connections fail; compare the output of several nodes."
      - alert: BucketsNodeStaysDrained
        expr: buckets_draining > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#upgrade"
          summary: "{{ $labels.instance }} has been drained for six hours"
          description: "Load balancers do not use it, and it leads no partitions. Stop it as planned, or revert the drain with `bucketsctl node undrain NODE`. `bucketsctl node list` shows its name."
      - alert: BucketsNodeIsSlow
        expr: buckets_node_slow > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-or-node-is-slow"
          summary: "{{ $labels.instance }} has responded slowly to other nodes for ten minutes"
          description: "It leads no partitions, so only its own clients are affected. Check its other processes, its network, and the round trips in `bucketsctl node list`."
      - alert: BucketsClockWrong
        expr: buckets_clock_error_seconds != 0
        for: 1m
        labels: { severity: critical }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-clock-is-wrong"
          summary: "the clock of {{ $labels.instance }} is wrong by {{ $value | humanizeDuration }}"
          description: "Most other nodes agree on another time. Its /ready returns 503, and at 15 minutes it refuses all signed requests (403 RequestTimeTooSkewed). Correct its clock and check its time synchronization: `chronyc tracking`, or `timedatectl`."
      - alert: BucketsPeerConnectionsRefused
        expr: sum by (instance, kind) (increase(buckets_peer_connections_refused_total{kind=~"wrong_secret|wrong_deployment|other_topology|wrong_node|version|busy"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#nodes-refuse-each-others-connections"
          summary: "{{ $labels.instance }} refuses connections between nodes: {{ $labels.kind }}"
          description: "A node has a different cluster file or runs an older version, or an unauthorized program tries to connect. The log of bucketsd has the address."
      - alert: BucketsCertificateExpires
        expr: buckets_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#nodes-refuse-each-others-connections"
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "After that, other nodes refuse its connections. Replace the files of [tls]."
      - alert: BucketsHttpsCertificateExpires
        expr: buckets_https_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#clients-get-errors"
          summary: "a certificate for clients of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "After that, clients refuse HTTPS connections. Replace the files of [[https]]."
      - alert: BucketsRepairsDoNotEnd
        expr: buckets_parts_to_repair - buckets_parts_to_move > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-has-failed"
          summary: "{{ $labels.instance }} has had parts to repair for six hours"
          description: "These parts lack chunks until their disks are back or replaced. `bucketsctl info --watch` shows how many are left and the rate of repairs."
      - alert: BucketsSetNotReadable
        # The maximum over all nodes, because an isolated node sees no other disks.
        expr: max by (set) (buckets_set_failures_tolerated) < 0
        for: 1m
        labels: { severity: critical }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-has-failed"
          summary: "set {{ $labels.set }} cannot be read"
          description: "More disks are missing than the erasure code tolerates. Bring one of them back: `bucketsctl info` lists them with the reasons."
      - alert: BucketsSetAtRisk
        expr: max by (set) (buckets_set_failures_tolerated) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-has-failed"
          summary: "set {{ $labels.set }} tolerates no further failure"
          description: "If another disk fails, data becomes unavailable. `bucketsctl info` lists the disks that are not ok."
      - alert: BucketsDiskOutOfService
        # Without the disks of nodes that are down.
        expr: |
          label_replace(min by (path) (buckets_disk_in_service) == 0, "node", "$1", "path", "([^/]+)/.*")
            unless on (node) (buckets_node_up == 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-has-failed"
          summary: "disk {{ $labels.path }} is out of service"
          description: "It is missing, fenced after a failed write, or its metadata is damaged. `bucketsctl info` shows the reason and what to do."
      - alert: BucketsDiskStaysSlow
        # A slow disk is tried again now and then. A node whose network is slow must not accuse the disks of all others.
        # Only nodes that still use the disk count.
        expr: avg by (path) (avg_over_time(buckets_disk_slow[10m]) and buckets_disk_slow) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-or-node-is-slow"
          summary: "disk {{ $labels.path }} has been much slower than the others for ten minutes"
          description: "Reads and writes avoid it, so new objects may have fewer data chunks. `bucketsctl disk list` shows how long its operations take. If it does not recover, replace it."
      - alert: BucketsDiskExpectsToFail
        expr: buckets_disk_failing > 0
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-is-likely-to-fail"
          summary: "disk {{ $labels.path }} is about to fail"
          description: "Its SMART status says so: it has too few spare blocks left, or no longer works reliably. Replace it soon."
      - alert: BucketsDiskHasErrors
        # A single damaged block in months is normal, and is repaired.
        expr: buckets_disk_recent_errors >= 3
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-is-likely-to-fail"
          summary: "disk {{ $labels.path }} had errors on {{ $value }} of the last 30 days"
          description: "It returned damaged data, or failed to read or write. Clients are not affected, but such disks often fail. Replace it soon."
      - alert: BucketsDiskWorn
        # After years of even use, the last tenth takes months.
        expr: buckets_disk_wear_ratio >= 0.9
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-is-likely-to-fail"
          summary: "disk {{ $labels.path }} is {{ $value | humanizePercentage }} worn"
          description: "This is the share of its rated writes that is used up. Plan to replace it."
      - alert: BucketsDamageFound
        expr: increase(buckets_disk_scrub_damaged_blocks_total[1d]) >= 10
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#damaged-data-was-found"
          summary: "{{ $value | humanize }} damaged blocks were found on disk {{ $labels.path }} within a day"
          description: "They are rebuilt from other disks, and clients get the right data. `bucketsctl scrub status` shows what has been repaired. Replace the disk if there is more damage in the next few days."
      - alert: BucketsObjectsUnreadable
        # A node that takes over a partition first has to try them again.
        expr: max_over_time(buckets_parts_unrepairable[15m]) > 0
        labels: { severity: critical }
        annotations:
          runbook_url: "docs/reference/runbooks.md#objects-cannot-be-repaired"
          summary: "{{ $labels.instance }} found objects that cannot be repaired"
          description: "Too few of their chunks are left. Do not format or remove any disks: missing ones may have the chunks. `bucketsctl info` names the objects."
      - alert: BucketsOnlyCopyDamaged
        expr: buckets_damaged_files > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          runbook_url: "docs/reference/runbooks.md#the-only-copy-is-damaged"
          summary: "{{ $labels.file }} on {{ $labels.instance }} is damaged, and no other disk has its data"
          description: "Requests that need this data fail, and nothing is given up. `bucketsctl info` says what is wrong. Put the file back, or stop the node and run `bucketsctl salvage FOLDER... --to DIR`."
      - alert: BucketsScrubDamageStays
        expr: buckets_disk_scrub_damaged_chunks > 0
        for: 2h
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#damaged-data-was-found"
          summary: "{{ $value }} damaged chunks on disk {{ $labels.path }} have not been repaired for two hours"
          description: "Too few other chunks can be read, or disks are missing or full. `bucketsctl info` names objects that cannot be repaired, and shows the state of the disks."
      - alert: BucketsScrubTooSlow
        expr: time() - buckets_disk_scrub_completed_timestamp_seconds > 45 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#damaged-data-was-found"
          summary: "not all data of disk {{ $labels.path }} has been verified for {{ $value | humanizeDuration }}"
          description: "The scrub is paused or off, or the disk is too busy for it. `bucketsctl scrub status` shows which; `bucketsctl scrub start` verifies everything now."
      - alert: BucketsDiskAlmostFull
        expr: buckets_disk_free_bytes / buckets_disk_total_bytes < 0.10
        for: 10m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-is-full"
          summary: "disk {{ $labels.path }} has less than 10 % free"
          description: "When it is full, uploads fail with 507. Delete objects, or add disks or a set."
      - alert: BucketsDiskFullInADay
        # With more free space it is not urgent, and a single large upload looks like a trend.
        expr: buckets_disk_free_bytes / buckets_disk_total_bytes < 0.40 and predict_linear(buckets_disk_free_bytes[6h], 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-is-full"
          summary: "disk {{ $labels.path }} will be full within a day at the current rate"
          description: "Uploads then fail with 507. `bucketsctl bucket history` shows what grows. Delete objects, or add disks or a set."
      - alert: BucketsSetFull
        expr: max by (set) (buckets_set_full) > 0
        labels: { severity: critical }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-is-full"
          summary: "set {{ $labels.set }} has no space for uploads, except for what is kept in case a node is lost"
          description: "Uploads fail with 507. Delete objects, or add disks or a set. `bucketsctl set reserve off` gives the remaining space to clients."

  - name: buckets-service
    rules:
      - alert: BucketsErrors
        # /ready of a drained node answers 503, 501 is for what is not supported, and the limits of users and buckets are meant to be reached.
        expr: |
          (
            sum by (instance) (rate(s3_requests_total{status=~"500|503|507",operation!="Health"}[5m]))
              - sum by (instance) (rate(s3_requests_refused_total{reason=~"concurrency|request_rate"}[5m]))
          ) / sum by (instance) (rate(s3_requests_total{operation!="Health"}[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          runbook_url: "docs/reference/runbooks.md#clients-get-errors"
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail"
          description: "503 ServiceUnavailable means that there is no quorum; `bucketsctl info` shows why. s3_errors_total has the error codes."
      - alert: BucketsAtItsLimits
        expr: rate(s3_limited_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#clients-get-errors"
          summary: "{{ $labels.instance }} refuses requests because of its limits (503 SlowDown)"
          description: "There are more clients than the limits in node.toml allow. Raise the limits, or add a node."
      - alert: BucketsKeyServiceFails
        expr: buckets_key_service_failing == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          runbook_url: "docs/reference/runbooks.md#the-key-service-cannot-be-used"
          summary: "{{ $labels.instance }} cannot use the key service"
          description: "Requests for objects with its keys (SSE-KMS) get 503. `bucketsctl info` shows why."
      - alert: BucketsEventsWait
        expr: max by (target) (buckets_events_oldest_seconds) > 15 * 60
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#notifications-are-not-delivered"
          summary: "events for {{ or $labels.target \"targets that are not known yet\" }} have been waiting for {{ $value | humanizeDuration }}"
          description: "`bucketsctl info` shows why. When 100,000 events for a target are waiting in a partition, writes to its buckets are refused, or events are dropped (events.when_full)."
      - alert: BucketsEventsSetAside
        expr: sum by (target) (buckets_events_set_aside) > 0
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#notifications-are-not-delivered"
          summary: "events for {{ $labels.target }} are set aside, because the target cannot store them"
          description: "`bucketsctl info` shows how to send them again or discard them."
      - alert: BucketsEventsDropped
        expr: increase(buckets_events_dropped_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#events-were-dropped"
          summary: "{{ $labels.instance }} dropped events, because too many were waiting for a target"
          description: "The target never receives them, and objects that should have been copied are missing there. `bucketsctl info` or the log names the target and the reason."
      - alert: BucketsReplicationFails
        expr: increase(s3_replication_failures_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#objects-are-not-replicated"
          summary: "{{ $labels.instance }} did not replicate some objects"
          description: "The other deployment will never accept them as they are. The log of bucketsd names each object and the reason."
      - alert: BucketsSiteAway
        expr: min by (site) (buckets_site_up) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-site-is-away-or-behind"
          summary: "the site {{ $labels.site }} does not answer"
          description: "Writes continue here, and it catches up when it is back. Until then, new data is not there."
      - alert: BucketsSiteBehind
        expr: max by (site) (buckets_site_behind_seconds) > 15 * 60
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-site-is-away-or-behind"
          summary: "the site {{ $labels.site }} is {{ $value | humanizeDuration }} behind"
          description: "It may lack what has changed here since then. Writes continue here. `bucketsctl site status` shows what waits."
      - alert: BucketsSiteProblems
        expr: max by (site) (buckets_site_problems and buckets_site_up == 1) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-site-is-away-or-behind"
          summary: "something cannot be copied to or from the site {{ $labels.site }}"
          description: "`bucketsctl site status` says what, and why."
      - alert: BucketsBackupOld
        # A deployment that has never made a backup has no such series.
        expr: time() - max(buckets_backup_timestamp_seconds) > 2 * 86400
        # A machine that was off makes its backup after the start.
        for: 1h
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#the-backup-is-old"
          summary: "the last whole backup is more than two days old"
          description: "Later runs have failed or were incomplete, or none was started. `journalctl -u buckets-backup` shows why."
      - alert: BucketsAuditLinesDropped
        expr: increase(buckets_audit_dropped_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#audit-log-entries-are-missing"
          summary: "lines are missing in the audit log of {{ $labels.instance }}"
          description: "The disk of the log is full or too slow, or the webhook for the lines does not respond. The log of bucketsd shows which."
      - alert: BucketsWorkFails
        expr: max by (work) (buckets_work_failing_seconds{work!="read the only copy of some data"}) > 30 * 60
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#background-work-fails"
          summary: "background work cannot {{ $labels.work }}"
          description: "It is tried again until it succeeds. `bucketsctl info` shows where it fails, and the last error."
      - alert: BucketsRequestsPanic
        expr: increase(s3_panics_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#requests-panic"
          summary: "requests met a bug on {{ $labels.instance }}"
          description: "Their connections were closed, and the node goes on. The log of bucketsd names the place in the source."
      - alert: BucketsSlowWrites
        # How long requests take depends on their size and on the client. A single disk has its own alert.
        expr: quantile(0.5, min by (path) (buckets_disk_flush_latency_seconds)) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#a-disk-or-node-is-slow"
          summary: "half of all disks take {{ $value | humanizeDuration }} or more to flush"
          description: "Every write waits for that. Clients write more than the disks can flush: `bucketsctl top` shows how much, `bucketsctl disk list` the latencies. Limit users or buckets, or add disks."
      - alert: BucketsBadSignatures
        expr: rate(s3_auth_failure_total[5m]) > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#clients-get-errors"
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} signatures per second"
          description: "A client has an old secret key or a wrong clock, or somebody is guessing keys."
      - alert: BucketsRestarts
        expr: resets(buckets_uptime_seconds[30m]) > 3
        labels: { severity: warning }
        annotations:
          runbook_url: "docs/reference/runbooks.md#clients-get-errors"
          summary: "{{ $labels.instance }} restarts repeatedly"
          description: "`journalctl -u bucketsd` on that node shows why. If it says nothing, the kernel may have killed it for lack of memory: `systemctl status bucketsd`."
