# Tests the alerts with synthetic data:
#
#   promtool test rules deploy/prometheus/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  # The third of three nodes is down, and the set tolerates two more failures: one warning.
  - interval: 1m
    input_series:
      - { series: 'up{job="buckets",instance="a:9000"}', values: '1x30' }
      - { series: 'up{job="buckets",instance="b:9000"}', values: '1x30' }
      - { series: 'up{job="buckets",instance="c:9000"}', values: '0x30' }
      - { series: 'buckets_node_up{job="buckets",instance="a:9000",node="c:9100"}', values: '0x30' }
      - { series: 'buckets_disk_in_service{job="buckets",instance="a:9000",path="c:9100/mnt/disk1"}', values: '0x30' }
      - { series: 'buckets_set_failures_tolerated{job="buckets",instance="a:9000",set="0"}', values: '2x30' }
      - { series: 'buckets_node_up{job="buckets",instance="b:9000",node="c:9100"}', values: '0x30' }
      - { series: 'buckets_disk_in_service{job="buckets",instance="b:9000",path="c:9100/mnt/disk1"}', values: '0x30' }
      - { series: 'buckets_set_failures_tolerated{job="buckets",instance="b:9000",set="0"}', values: '2x30' }
    alert_rule_test:
      - eval_time: 20m
        alertname: BucketsNodeDown
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "c:9000" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-node-is-down"
              summary: "c:9000 does not respond"
              description: "No scrape succeeded for five minutes. Check `systemctl status bucketsd` and its log; if the start fails, the last line says why."
      - { eval_time: 20m, alertname: BucketsDown, exp_alerts: [] }
      - { eval_time: 20m, alertname: BucketsNodeUnreachable, exp_alerts: [] }
      - { eval_time: 20m, alertname: BucketsDiskOutOfService, exp_alerts: [] }
      - { eval_time: 20m, alertname: BucketsSetAtRisk, exp_alerts: [] }

  # The job has another name.
  - interval: 1m
    input_series:
      - { series: 'up{job="s3",instance="a:9000"}', values: '1x10' }
    alert_rule_test:
      - eval_time: 5m
        alertname: BucketsDown
        exp_alerts:
          - exp_labels: { severity: "critical", job: "buckets" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-node-is-down"
              summary: "no node responds"
              description: "Check `systemctl status bucketsd` and its log on any node, and the network between the nodes and Prometheus. If Prometheus has no targets, its job must be called `buckets`."

  # First only one of three disks is slow, then all are. The second node has a slow network, so that it sees all of them as slow.
  - interval: 1m
    input_series:
      - { series: 'buckets_disk_flush_latency_seconds{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '0.001x20 0.75x20' }
      - { series: 'buckets_disk_flush_latency_seconds{job="buckets",instance="a:9000",path="b:9100/mnt/disk1"}', values: '0.001x20 0.75x20' }
      - { series: 'buckets_disk_flush_latency_seconds{job="buckets",instance="a:9000",path="c:9100/mnt/disk1"}', values: '3x40' }
      - { series: 'buckets_disk_flush_latency_seconds{job="buckets",instance="b:9000",path="a:9100/mnt/disk1"}', values: '2x40' }
      - { series: 'buckets_disk_flush_latency_seconds{job="buckets",instance="b:9000",path="b:9100/mnt/disk1"}', values: '2x40' }
    alert_rule_test:
      - { eval_time: 20m, alertname: BucketsSlowWrites, exp_alerts: [] }
      - eval_time: 35m
        alertname: BucketsSlowWrites
        exp_alerts:
          - exp_labels: { severity: "warning" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-disk-or-node-is-slow"
              summary: "half of all disks take 750ms or more to flush"
              description: "Every write waits for that. Clients write more than the disks can flush: `bucketsctl top` shows how much, `bucketsctl disk list` the latencies. Limit users or buckets, or add disks."

  # Prometheus reaches all nodes, but the first node does not reach the third. A disk of the second has failed. The third node is isolated: its view of
  # the set does not count.
  - interval: 1m
    input_series:
      - { series: 'up{job="buckets",instance="a:9000"}', values: '1x30' }
      - { series: 'up{job="buckets",instance="b:9000"}', values: '1x30' }
      - { series: 'up{job="buckets",instance="c:9000"}', values: '1x30' }
      - { series: 'buckets_node_up{job="buckets",instance="a:9000",node="c:9100"}', values: '0x30' }
      - { series: 'buckets_disk_in_service{job="buckets",instance="a:9000",path="b:9100/mnt/disk1"}', values: '0x30' }
      - { series: 'buckets_set_failures_tolerated{job="buckets",instance="a:9000",set="0"}', values: '0x30' }
      - { series: 'buckets_set_failures_tolerated{job="buckets",instance="c:9000",set="0"}', values: '-1x30' }
    alert_rule_test:
      - eval_time: 20m
        alertname: BucketsNodeUnreachable
        exp_alerts:
          - exp_labels: { severity: "warning", node: "c:9100" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#two-nodes-cannot-reach-each-other"
              summary: "c:9100 is unreachable for 1 other node(s)"
              description: "Prometheus can reach all nodes, so the cause must be the network between the nodes. `bucketsctl node info c:9100` shows why connections fail; compare the output of several nodes."
      - eval_time: 20m
        alertname: BucketsDiskOutOfService
        exp_alerts:
          - exp_labels: { severity: "warning", node: "b:9100", path: "b:9100/mnt/disk1" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-disk-has-failed"
              summary: "disk b:9100/mnt/disk1 is out of service"
              description: "It is missing, fenced after a failed write, or its metadata is damaged. `bucketsctl info` shows the reason and what to do."
      - eval_time: 20m
        alertname: BucketsSetAtRisk
        exp_alerts:
          - exp_labels: { severity: "critical", set: "0" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-disk-has-failed"
              summary: "set 0 tolerates no further failure"
              description: "If another disk fails, data becomes unavailable. `bucketsctl info` lists the disks that are not ok."
      - { eval_time: 20m, alertname: BucketsSetNotReadable, exp_alerts: [] }

  # A scrub has found damage on two disks. On the first it is repaired after an hour.
  - interval: 5m
    input_series:
      - { series: 'buckets_disk_scrub_damaged_chunks{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '3x12 0x60' }
      - { series: 'buckets_disk_scrub_damaged_chunks{job="buckets",instance="a:9000",path="a:9100/mnt/disk2"}', values: '2x60' }
    alert_rule_test:
      - eval_time: 5h
        alertname: BucketsScrubDamageStays
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "a:9000", path: "a:9100/mnt/disk2" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#damaged-data-was-found"
              summary: "2 damaged chunks on disk a:9100/mnt/disk2 have not been repaired for two hours"
              description: "Too few other chunks can be read, or disks are missing or full. `bucketsctl info` names objects that cannot be repaired, and shows the state of the disks."

  # The first disk is worn, and has errors again and again. The second says that it will fail, and got many damaged blocks at once. A single one, a
  # few days of errors and half of the wear are normal. A restart begins the counters anew.
  - interval: 10m
    input_series:
      - { series: 'buckets_disk_recent_errors{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '2x20 3x20' }
      - { series: 'buckets_disk_recent_errors{job="buckets",instance="a:9000",path="a:9100/mnt/disk2"}', values: '2x40' }
      - { series: 'buckets_disk_wear_ratio{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '0.9x40' }
      - { series: 'buckets_disk_wear_ratio{job="buckets",instance="a:9000",path="a:9100/mnt/disk2"}', values: '0.5x40' }
      - { series: 'buckets_disk_failing{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '0x40' }
      - { series: 'buckets_disk_failing{job="buckets",instance="a:9000",path="a:9100/mnt/disk2"}', values: '1x40' }
      - { series: 'buckets_disk_scrub_damaged_blocks_total{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '7x20 0x9 1x11' }
      - { series: 'buckets_disk_scrub_damaged_blocks_total{job="buckets",instance="a:9000",path="a:9100/mnt/disk2"}', values: '0x20 48x20' }
    alert_rule_test:
      - { eval_time: 100m, alertname: BucketsDiskHasErrors, exp_alerts: [] }
      - eval_time: 5h
        alertname: BucketsDiskHasErrors
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "a:9000", path: "a:9100/mnt/disk1" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-disk-is-likely-to-fail"
              summary: "disk a:9100/mnt/disk1 had errors on 3 of the last 30 days"
              description: "It returned damaged data, or failed to read or write. Clients are not affected, but such disks often fail. Replace it soon."
      - eval_time: 5h
        alertname: BucketsDiskWorn
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "a:9000", path: "a:9100/mnt/disk1" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-disk-is-likely-to-fail"
              summary: "disk a:9100/mnt/disk1 is 90% worn"
              description: "This is the share of its rated writes that is used up. Plan to replace it."
      - eval_time: 5h
        alertname: BucketsDiskExpectsToFail
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "a:9000", path: "a:9100/mnt/disk2" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-disk-is-likely-to-fail"
              summary: "disk a:9100/mnt/disk2 is about to fail"
              description: "Its SMART status says so: it has too few spare blocks left, or no longer works reliably. Replace it soon."
      - eval_time: 5h
        alertname: BucketsDamageFound
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "a:9000", path: "a:9100/mnt/disk2" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#damaged-data-was-found"
              summary: "48 damaged blocks were found on disk a:9100/mnt/disk2 within a day"
              description: "They are rebuilt from other disks, and clients get the right data. `bucketsctl scrub status` shows what has been repaired. Replace the disk if there is more damage in the next few days."

  # What is normal for a while is no alert, also if Prometheus has only just started.
  - interval: 1m
    input_series:
      - { series: 'buckets_draining{job="buckets",instance="a:9000"}', values: '1x5' }
      - { series: 'buckets_node_slow{job="buckets",instance="a:9000"}', values: '1x5' }
      - { series: 'buckets_parts_to_repair{job="buckets",instance="a:9000"}', values: '9x5' }
      - { series: 'buckets_parts_to_move{job="buckets",instance="a:9000"}', values: '0x5' }
      - { series: 'buckets_disk_scrub_damaged_chunks{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '1x5' }
    alert_rule_test:
      - { eval_time: 5m, alertname: BucketsNodeStaysDrained, exp_alerts: [] }
      - { eval_time: 5m, alertname: BucketsNodeIsSlow, exp_alerts: [] }
      - { eval_time: 5m, alertname: BucketsRepairsDoNotEnd, exp_alerts: [] }
      - { eval_time: 5m, alertname: BucketsScrubDamageStays, exp_alerts: [] }

  # The first disk was last verified 46 days before time 0, the second at time 0.
  - interval: 5m
    input_series:
      - { series: 'buckets_disk_scrub_completed_timestamp_seconds{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '-3974400x24' }
      - { series: 'buckets_disk_scrub_completed_timestamp_seconds{job="buckets",instance="a:9000",path="a:9100/mnt/disk2"}', values: '0x24' }
    alert_rule_test:
      - eval_time: 2h
        alertname: BucketsScrubTooSlow
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "a:9000", path: "a:9100/mnt/disk1" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#damaged-data-was-found"
              summary: "not all data of disk a:9100/mnt/disk1 has been verified for 46d 2h 0m 0s"
              description: "The scrub is paused or off, or the disk is too busy for it. `bucketsctl scrub status` shows which; `bucketsctl scrub start` verifies everything now."

  # The first disk got a fifth of its size in an hour, and nothing since. The second gets 2 % an hour and has a third left.
  - interval: 5m
    input_series:
      - { series: 'buckets_disk_total_bytes{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '1200x36' }
      - { series: 'buckets_disk_free_bytes{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '1000-20x12 760x24' }
      - { series: 'buckets_disk_total_bytes{job="buckets",instance="a:9000",path="a:9100/mnt/disk2"}', values: '1200x36' }
      - { series: 'buckets_disk_free_bytes{job="buckets",instance="a:9000",path="a:9100/mnt/disk2"}', values: '400-2x36' }
    alert_rule_test:
      - eval_time: 3h
        alertname: BucketsDiskFullInADay
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "a:9000", path: "a:9100/mnt/disk2" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-disk-is-full"
              summary: "disk a:9100/mnt/disk2 will be full within a day at the current rate"
              description: "Uploads then fail with 507. `bucketsctl bucket history` shows what grows. Delete objects, or add disks or a set."

  # A node that is cut off does not know yet that the first set is full.
  - interval: 1m
    input_series:
      - { series: 'buckets_set_full{job="buckets",instance="a:9000",set="0"}', values: '0x5 1x5' }
      - { series: 'buckets_set_full{job="buckets",instance="b:9000",set="0"}', values: '0x10' }
      - { series: 'buckets_set_full{job="buckets",instance="a:9000",set="1"}', values: '0x10' }
    alert_rule_test:
      - { eval_time: 3m, alertname: BucketsSetFull, exp_alerts: [] }
      - eval_time: 8m
        alertname: BucketsSetFull
        exp_alerts:
          - exp_labels: { severity: "critical", set: "0" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-disk-is-full"
              summary: "set 0 has no space for uploads, except for what is kept in case a node is lost"
              description: "Uploads fail with 507. Delete objects, or add disks or a set. `bucketsctl set reserve off` gives the remaining space to clients."

  # The first node runs for four minutes each time, the second was restarted once.
  - interval: 1m
    input_series:
      - { series: 'buckets_uptime_seconds{job="buckets",instance="a:9000"}', values: '9+60x3 9+60x3 9+60x3 9+60x3 9+60x3' }
      - { series: 'buckets_uptime_seconds{job="buckets",instance="b:9000"}', values: '9000+60x9 9+60x9' }
    alert_rule_test:
      - eval_time: 19m
        alertname: BucketsRestarts
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "a:9000" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#clients-get-errors"
              summary: "a:9000 restarts repeatedly"
              description: "`journalctl -u bucketsd` on that node shows why. If it says nothing, the kernel may have killed it for lack of memory: `systemctl status bucketsd`."

  # The first node found objects that cannot be repaired just now, and those of the second were deleted twenty minutes ago. One target has been away
  # for twenty minutes, another for ten.
  - interval: 1m
    input_series:
      - { series: 'buckets_parts_unrepairable{job="buckets",instance="a:9000"}', values: '0x29 2' }
      - { series: 'buckets_parts_unrepairable{job="buckets",instance="b:9000"}', values: '3x9 0x20' }
      - { series: 'buckets_events_oldest_seconds{job="buckets",instance="a:9000",target="orders"}', values: '0x9 0+60x20' }
      - { series: 'buckets_events_oldest_seconds{job="buckets",instance="b:9000",target="orders"}', values: '0x30' }
      - { series: 'buckets_events_oldest_seconds{job="buckets",instance="b:9000",target="replication/backup"}', values: '0x19 0+60x10' }
      - { series: 'buckets_events_dropped_total{job="buckets",instance="a:9000"}', values: '5x30' }
      - { series: 'buckets_events_dropped_total{job="buckets",instance="b:9000"}', values: '5x20 9x10' }
      - { series: 'buckets_events_set_aside{job="buckets",instance="a:9000",target="orders"}', values: '0x20 2x10' }
      - { series: 's3_replication_failures_total{job="buckets",instance="a:9000"}', values: '0x20 1x10' }
      - { series: 'buckets_key_service_failing{job="buckets",instance="a:9000"}', values: '0x20 1x10' }
      - { series: 'buckets_audit_dropped_total{job="buckets",instance="b:9000"}', values: '0x20 7x10' }
      - { series: 'buckets_work_failing_seconds{job="buckets",instance="a:9000",work="pack small bodies"}', values: '60+60x30' }
      - { series: 'buckets_work_failing_seconds{job="buckets",instance="b:9000",work="end renames"}', values: '_x20 60+60x10' }
      - { series: 'buckets_work_failing_seconds{job="buckets",instance="a:9000",work="read the only copy of some data"}', values: '60+60x30' }
      - { series: 'buckets_damaged_files{job="buckets",instance="a:9000",file="/data/7.tbl"}', values: '2x30' }
      - { series: 's3_panics_total{job="buckets",instance="a:9000"}', values: '1x30' }
      - { series: 's3_panics_total{job="buckets",instance="b:9000"}', values: '0x20 1x10' }
    alert_rule_test:
      - eval_time: 30m
        alertname: BucketsWorkFails
        exp_alerts:
          - exp_labels: { severity: "warning", work: "pack small bodies" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#background-work-fails"
              summary: "background work cannot pack small bodies"
              description: "It is tried again until it succeeds. `bucketsctl info` shows where it fails, and the last error."
      - eval_time: 30m
        alertname: BucketsOnlyCopyDamaged
        exp_alerts:
          - exp_labels: { severity: "critical", job: "buckets", instance: "a:9000", file: "/data/7.tbl" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#the-only-copy-is-damaged"
              summary: "/data/7.tbl on a:9000 is damaged, and no other disk has its data"
              description: "Requests that need this data fail, and nothing is given up. `bucketsctl info` says what is wrong. Put the file back, or stop the node and run `bucketsctl salvage FOLDER... --to DIR`."
      - eval_time: 30m
        alertname: BucketsRequestsPanic
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "b:9000" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#requests-panic"
              summary: "requests met a bug on b:9000"
              description: "Their connections were closed, and the node goes on. The log of bucketsd names the place in the source."
      - eval_time: 30m
        alertname: BucketsObjectsUnreadable
        exp_alerts:
          - exp_labels: { severity: "critical", job: "buckets", instance: "a:9000" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#objects-cannot-be-repaired"
              summary: "a:9000 found objects that cannot be repaired"
              description: "Too few of their chunks are left. Do not format or remove any disks: missing ones may have the chunks. `bucketsctl info` names the objects."
      - eval_time: 30m
        alertname: BucketsEventsWait
        exp_alerts:
          - exp_labels: { severity: "warning", target: "orders" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#notifications-are-not-delivered"
              summary: "events for orders have been waiting for 20m 0s"
              description: "`bucketsctl info` shows why. When 100,000 events for a target are waiting in a partition, writes to its buckets are refused, or events are dropped (events.when_full)."
      - eval_time: 30m
        alertname: BucketsKeyServiceFails
        exp_alerts:
          - exp_labels: { severity: "critical", job: "buckets", instance: "a:9000" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#the-key-service-cannot-be-used"
              summary: "a:9000 cannot use the key service"
              description: "Requests for objects with its keys (SSE-KMS) get 503. `bucketsctl info` shows why."
      - eval_time: 30m
        alertname: BucketsEventsSetAside
        exp_alerts:
          - exp_labels: { severity: "warning", target: "orders" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#notifications-are-not-delivered"
              summary: "events for orders are set aside, because the target cannot store them"
              description: "`bucketsctl info` shows how to send them again or discard them."
      - eval_time: 30m
        alertname: BucketsEventsDropped
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "b:9000" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#events-were-dropped"
              summary: "b:9000 dropped events, because too many were waiting for a target"
              description: "The target never receives them, and objects that should have been copied are missing there. `bucketsctl info` or the log names the target and the reason."
      - eval_time: 30m
        alertname: BucketsReplicationFails
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "a:9000" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#objects-are-not-replicated"
              summary: "a:9000 did not replicate some objects"
              description: "The other deployment will never accept them as they are. The log of bucketsd names each object and the reason."
      - eval_time: 30m
        alertname: BucketsAuditLinesDropped
        exp_alerts:
          - exp_labels: { severity: "warning", job: "buckets", instance: "b:9000" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#audit-log-entries-are-missing"
              summary: "lines are missing in the audit log of b:9000"
              description: "The disk of the log is full or too slow, or the webhook for the lines does not respond. The log of bucketsd shows which."

  # The first disk stays slow, although it is tried again now and then. The second was slow for three minutes, and the third is so only for a node
  # with a slow network.
  - interval: 1m
    input_series:
      - { series: 'buckets_disk_slow{job="buckets",instance="a:9000",path="a:9100/mnt/disk1"}', values: '1x8 0 1x9 0 1x20' }
      - { series: 'buckets_disk_slow{job="buckets",instance="b:9000",path="a:9100/mnt/disk1"}', values: '1x40' }
      - { series: 'buckets_disk_slow{job="buckets",instance="a:9000",path="a:9100/mnt/disk2"}', values: '0x10 1x2 0x30' }
      - { series: 'buckets_disk_slow{job="buckets",instance="a:9000",path="b:9100/mnt/disk1"}', values: '0x40' }
      - { series: 'buckets_disk_slow{job="buckets",instance="b:9000",path="b:9100/mnt/disk1"}', values: '0x40' }
      - { series: 'buckets_disk_slow{job="buckets",instance="c:9000",path="b:9100/mnt/disk1"}', values: '1x40' }
    alert_rule_test:
      - eval_time: 30m
        alertname: BucketsDiskStaysSlow
        exp_alerts:
          - exp_labels: { severity: "warning", path: "a:9100/mnt/disk1" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-disk-or-node-is-slow"
              summary: "disk a:9100/mnt/disk1 has been much slower than the others for ten minutes"
              description: "Reads and writes avoid it, so new objects may have fewer data chunks. `bucketsctl disk list` shows how long its operations take. If it does not recover, replace it."

  # A node has found a disk slow, and after a restart does not use it any more.
  - interval: 1m
    input_series:
      - { series: 'buckets_disk_slow{job="buckets",instance="a:9000",path="b:9100/mnt/disk1"}', values: '1x2 stale' }
    alert_rule_test:
      - { eval_time: 11m, alertname: BucketsDiskStaysSlow, exp_alerts: [] }

  # Half of the requests to the first node fail. The second is drained, and a user of the third is over the limit.
  - interval: 1m
    input_series:
      - { series: 's3_requests_total{job="buckets",instance="a:9000",operation="PutObject",status="200"}', values: '0+60x30' }
      - { series: 's3_requests_total{job="buckets",instance="a:9000",operation="PutObject",status="503"}', values: '0+60x30' }
      - { series: 's3_requests_refused_total{job="buckets",instance="a:9000",reason="request_rate"}', values: '0x30' }
      - { series: 's3_requests_total{job="buckets",instance="b:9000",operation="PutObject",status="200"}', values: '0+60x30' }
      - { series: 's3_requests_total{job="buckets",instance="b:9000",operation="Health",status="503"}', values: '0+60x30' }
      - { series: 's3_requests_refused_total{job="buckets",instance="b:9000",reason="request_rate"}', values: '0x30' }
      - { series: 's3_requests_total{job="buckets",instance="c:9000",operation="PutObject",status="200"}', values: '0+60x30' }
      - { series: 's3_requests_total{job="buckets",instance="c:9000",operation="PutObject",status="503"}', values: '0+60x30' }
      - { series: 's3_requests_refused_total{job="buckets",instance="c:9000",reason="request_rate"}', values: '0+60x30' }
    alert_rule_test:
      - eval_time: 20m
        alertname: BucketsErrors
        exp_alerts:
          - exp_labels: { severity: "critical", instance: "a:9000" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#clients-get-errors"
              summary: "50% of the requests to a:9000 fail"
              description: "503 ServiceUnavailable means that there is no quorum; `bucketsctl info` shows why. s3_errors_total has the error codes."

  # West has been away for ten minutes, north is twenty minutes behind, and south has a problem that lasts. East restarts just now.
  - interval: 1m
    input_series:
      - { series: 'buckets_site_up{job="buckets",instance="a:9000",site="west"}', values: '1x19 0x10' }
      - { series: 'buckets_site_up{job="buckets",instance="a:9000",site="east"}', values: '1x28 0x1' }
      - { series: 'buckets_site_behind_seconds{job="buckets",instance="a:9000",site="west"}', values: '0x19 0+60x10' }
      - { series: 'buckets_site_behind_seconds{job="buckets",instance="a:9000",site="north"}', values: '0x9 0+60x20' }
      - { series: 'buckets_site_up{job="buckets",instance="a:9000",site="south"}', values: '1x30' }
      - { series: 'buckets_site_problems{job="buckets",instance="a:9000",site="south"}', values: '1x30' }
      - { series: 'buckets_site_problems{job="buckets",instance="a:9000",site="west"}', values: '1x30' }
      - { series: 'buckets_site_problems{job="buckets",instance="a:9000",site="east"}', values: '0x28 1x1' }
    alert_rule_test:
      - eval_time: 30m
        alertname: BucketsSiteAway
        exp_alerts:
          - exp_labels: { severity: "warning", site: "west" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-site-is-away-or-behind"
              summary: "the site west does not answer"
              description: "Writes continue here, and it catches up when it is back. Until then, new data is not there."
      - eval_time: 30m
        alertname: BucketsSiteBehind
        exp_alerts:
          - exp_labels: { severity: "warning", site: "north" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-site-is-away-or-behind"
              summary: "the site north is 20m 0s behind"
              description: "It may lack what has changed here since then. Writes continue here. `bucketsctl site status` shows what waits."
      - eval_time: 30m
        alertname: BucketsSiteProblems
        exp_alerts:
          - exp_labels: { severity: "warning", site: "south" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#a-site-is-away-or-behind"
              summary: "something cannot be copied to or from the site south"
              description: "`bucketsctl site status` says what, and why."

  # A backup begins at the start, and the next one after 60 hours. Only one node has heard of that yet.
  - interval: 5m
    input_series:
      - { series: 'buckets_backup_timestamp_seconds{job="buckets",instance="a:9000"}', values: '0x720 216000x24' }
      - { series: 'buckets_backup_timestamp_seconds{job="buckets",instance="b:9000"}', values: '0x745' }
    alert_rule_test:
      - { eval_time: 47h, alertname: BucketsBackupOld, exp_alerts: [] }
      - eval_time: 50h
        alertname: BucketsBackupOld
        exp_alerts:
          - exp_labels: { severity: "warning" }
            exp_annotations:
              runbook_url: "docs/reference/runbooks.md#the-backup-is-old"
              summary: "the last whole backup is more than two days old"
              description: "Later runs have failed or were incomplete, or none was started. `journalctl -u buckets-backup` shows why."
      - { eval_time: 61h, alertname: BucketsBackupOld, exp_alerts: [] }
