# Alerts for Anabranch. A test holds every name, label and type in here against the output of a broker; the rules themselves
# are tried by anabranch.rules.test.yml: `promtool test rules anabranch.rules.test.yml`.
#
# critical: records are rejected or cannot be read, look now. warning: look today.
# runbook_url is relative to the repository; the release workflow makes it a full URL in the chart that it publishes.
groups:
  - name: anabranch-broker
    rules:
      - alert: AnabranchDown
        expr: up{job="anabranch"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          description: "The broker's HTTP listener has not responded for a minute. `anabranch doctor` on its machine says what is wrong."
          runbook_url: docs/operate/alerts.md

      # In upstream mode each shard's port reports the same process, so only shard 0 counts.
      - alert: AnabranchRestartsOften
        expr: changes(process_start_time_seconds{job="anabranch"}[30m]) > 2 unless on (job, instance) anabranch_upstream_info{shard!="0"}
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} was started {{ $value }} times within half an hour"
          description: "It ends by itself when the disk fails, and is then started again. Its last log lines say why."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchDiskAlmostFull
        expr: anabranch_disk_almost_full == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects records: its disk is almost full"
          description: "Shorten retention (`anabranch topic alter NAME --set retention.ms=...`), delete topics, or add space. Reading goes on."
          runbook_url: docs/operate/alerts.md

      # The disk of a node in upstream mode has only a cache, which is bounded.
      - alert: AnabranchDiskFillsUp
        expr: predict_linear(anabranch_disk_free_bytes[1h], 4 * 3600) < 0.05 * anabranch_disk_size_bytes unless on (job, instance) anabranch_upstream_owner
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} will be almost full within four hours"
          description: "At the speed of the last hour. Shorten retention or add space before records are rejected."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchDiskSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(anabranch_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One in a hundred syncs of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Every acknowledged record waits for a sync. Is something else busy on that disk? `anabranch doctor` measures it."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchStorageErrors
        expr: increase(anabranch_errors_total{error="KafkaStorageError"}[5m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} could not read or write records"
          description: "Clients got KafkaStorageError. The broker's log names the file or, in upstream mode, Kafka's error."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchFilesRunOut
        expr: process_open_fds{job="anabranch"} / process_max_fds{job="anabranch"} > 0.8 unless on (job, instance) anabranch_upstream_info{shard!="0"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its files and sockets"
          description: "Raise the limit (LimitNOFILE= of the unit, or ulimit -n), or find out who opens so many connections."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchConnectionsRefused
        expr: increase(anabranch_connections_refused_total[5m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects connections"
          description: "One of its limits is reached (docs/reference/limits.md). The log of the broker says which."
          runbook_url: docs/operate/alerts.md

      # The label listener is an address, or a service that the broker connects to, such as upstream or upstream-ca.
      - alert: AnabranchCertificateExpires
        expr: anabranch_tls_certificate_expiry_timestamp_seconds - time() < 7 * 86400 unless on (job, instance) anabranch_upstream_info{shard!="0"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The certificate that {{ $labels.instance }} has for {{ $labels.listener }} must be renewed"
          description: "It expires in less than 7 days, or has expired. Replace its files, which are read again without a restart."
          runbook_url: docs/operate/alerts.md

      # Files that are replaced one after the other do not match for a moment.
      - alert: AnabranchTlsReloadFails
        expr: anabranch_tls_reload_failed == 1 unless on (job, instance) anabranch_upstream_info{shard!="0"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot load its TLS files for {{ $labels.listener }}"
          description: "The old ones stay in use until they expire, and a restart would fail. The log names the file."
          runbook_url: docs/operate/alerts.md

  - name: anabranch-groups
    rules:
      - alert: AnabranchGroupStuck
        expr: anabranch_group_stuck_seconds > 300
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} has committed nothing in a partition of {{ $labels.topic }} for {{ $value | humanizeDuration }}"
          description: "Records wait there, and the group has members, or they keep restarting. `anabranch group describe {{ $labels.consumergroup }}` shows where and whose; a record that a consumer cannot process is the usual cause."
          runbook_url: docs/operate/alerts.md

      # A failing key that is set aside is no stall, so nothing else reports it before the retention does.
      - alert: AnabranchKeyFails
        expr: anabranch_group_failing_key_seconds > 300
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} has failed at a key of {{ $labels.topic }} for {{ $value | humanizeDuration }}"
          description: "That key's records wait in order. `anabranch group explain {{ $labels.consumergroup }}` names the key and its record, and says whether other keys wait too."
          runbook_url: docs/operate/alerts.md

      # A scrape lacks the series while the batch at a new committed offset is being read.
      - alert: AnabranchGroupNearRetention
        expr: max_over_time(anabranch_group_retention_used_ratio[2m]) > 0.8
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.consumergroup }} is near the retention of {{ $labels.topic }}"
          description: "Its oldest unprocessed records may soon be deleted. `anabranch group explain {{ $labels.consumergroup }}` names the partition, and the setting to raise."
          runbook_url: docs/operate/alerts.md

      # The series begins with the first loss, which is no increase.
      - alert: AnabranchGroupLostRecords
        expr: increase(anabranch_group_lost_records_total[1h]) > 0 or (increase(anabranch_group_lost_records_total[1h]) unless increase(anabranch_group_lost_records_total[1h] offset 1h))
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.consumergroup }} has lost records of {{ $labels.topic }}"
          description: "They were deleted or skipped before the group had committed them; the broker's log says which. `anabranch group explain {{ $labels.consumergroup }}` says how many, and shows the slices that are behind."
          runbook_url: docs/operate/alerts.md

      # This series too begins with the first such record.
      - alert: AnabranchOrderingKeyMissing
        expr: increase(anabranch_group_missing_ordering_key_records_total[1h]) > 0 or (increase(anabranch_group_missing_ordering_key_records_total[1h]) unless increase(anabranch_group_missing_ordering_key_records_total[1h] offset 1h))
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} has got records of {{ $labels.topic }} without their ordering key"
          description: "A split has delivered them in no order with the others. `anabranch group explain {{ $labels.consumergroup }}` names the latest; correct the producer, or add an alternative to the ordering key."
          runbook_url: docs/operate/alerts.md

      # The lag of a group that defers includes the new records that are done, so there its two lags decide.
      # So it is beside a suspended key or partition, which the age and the unprocessed records leave out.
      - alert: AnabranchGroupFallsBehind
        expr: anabranch_group_lag_seconds > 600 and deriv(anabranch_group_lag_records[15m]) > 0 unless (deriv(anabranch_group_deferred_records[15m]) + deriv(anabranch_group_new_records[15m]) <= 0 and anabranch_group_deferred_records) unless (deriv(anabranch_group_unprocessed_records[15m]) <= 0 and anabranch_group_suspended_records) unless on (job, instance, consumergroup) anabranch_group_suspended
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}, and falls further behind"
          description: "anabranch_group_desired_members says how many members would catch up within a minute."
          runbook_url: docs/operate/alerts.md

      # The new records are those of a deferral, or those of the quiet keys. After a cancel the group has no keepers, and its new records are meant to wait.
      - alert: AnabranchNewRecordsWait
        expr: anabranch_group_new_lag_seconds > 60 and on (job, instance, consumergroup) anabranch_group_deferral_keepers > 0 and on (job, instance, consumergroup) anabranch_group_members > 0 unless on (job, instance, consumergroup) anabranch_group_suspended
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "New records of {{ $labels.topic }} wait for {{ $value | humanizeDuration }}, although group {{ $labels.consumergroup }} has keepers for them"
          description: "`anabranch group explain {{ $labels.consumergroup }}` says whether it needs more keepers, or one of them is stalled."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchPartitionWaitsForKey
        expr: anabranch_group_withheld_partitions > 0 unless on (job, instance, consumergroup) anabranch_group_suspended
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} reads nothing of {{ $value }} partitions of {{ $labels.topic }}, because one key is suspended"
          description: "They cannot be split, or have a record without its key, so all their keys wait. `anabranch group explain {{ $labels.consumergroup }}` has the cause and the remedy."
          runbook_url: docs/operate/alerts.md

      # last_over_time carries the alert through a restart of the broker.
      # A group whose members stayed for less than 30 minutes is left out. An enabled one has no such series.
      # So is one whose lag is all in topics that it no longer reads: it has no unprocessed records.
      - alert: AnabranchGroupWithoutMembers
        expr: last_over_time(anabranch_group_members[5m]) == 0 and on (job, instance, consumergroup) sum by (job, instance, consumergroup) (last_over_time(anabranch_group_lag_records[5m])) > 0 unless on (job, instance, consumergroup) last_over_time(anabranch_group_longest_stay_seconds[5m]) < 1800 unless on (job, instance, consumergroup) sum by (job, instance, consumergroup) (last_over_time(anabranch_group_unprocessed_records[5m])) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} has unread records and no members"
          description: "Start its consumers, or delete the group if it is not used any more: `anabranch group delete {{ $labels.consumergroup }}`."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchMembersIdle
        expr: anabranch_group_idle_members > 0 and on (job, instance, consumergroup) max by (job, instance, consumergroup) (anabranch_group_lag_seconds) > 300 unless on (job, instance, consumergroup) anabranch_group_suspended
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} members of group {{ $labels.consumergroup }} have nothing to do while records wait"
          description: "`anabranch group explain {{ $labels.consumergroup }}` says why nothing was split for them."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchHotKey
        expr: anabranch_group_hottest_slot_share > 0.5 and on (job, instance, consumergroup, topic) anabranch_group_lag_seconds > 300 unless on (job, instance, consumergroup) anabranch_group_suspended
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of what group {{ $labels.consumergroup }} has to read in a partition of {{ $labels.topic }} is in one slot"
          description: "Most likely of one key. One member must read all of it, in order; more members do not help."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchHandOverSlow
        expr: anabranch_group_moving_slots > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Slots of {{ $labels.topic }}-{{ $labels.partition }} have been in transit between members of {{ $labels.consumergroup }} for minutes"
          description: "They wait for commits of their former owner; after elastic.fence.timeout.ms they go back. Does it commit?"
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchHandOversUndone
        expr: increase(anabranch_decisions_ended_total{end="undone"}[30m]) > 5
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} handovers of {{ $labels.instance }} were undone within half an hour"
          description: "Members did not commit in time what they had been sent. `anabranch decisions` names them; a longer elastic.fence.timeout.ms, or more frequent commits, help."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchTransactionOpenLong
        expr: anabranch_transaction_oldest_open_seconds > 300
        labels:
          severity: warning
        annotations:
          summary: "A transaction on {{ $labels.instance }} has been open for over five minutes"
          description: "Consumers of committed records wait for it in its partitions. `anabranch txn list` names it."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchManyAbortedTransactions
        expr: anabranch_transaction_aborted_ranges > 1000000
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} remembers {{ $value | humanize }} aborted transactions"
          description: "They stay in memory and in every snapshot until their records are deleted."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchCompactionFails
        expr: anabranch_compaction_failing == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Compaction of {{ $labels.topic }}-{{ $labels.partition }} on {{ $labels.instance }} keeps failing"
          description: "The partition grows meanwhile. The broker's log says why."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchCompactionFallsBehind
        expr: anabranch_compaction_behind_seconds > 3600 unless on (job, instance) anabranch_compaction_failing == 1
        labels:
          severity: warning
        annotations:
          summary: "Compaction on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: "A partition has been due all that time, and grows meanwhile."
          runbook_url: docs/operate/alerts.md

  - name: anabranch-dead-letters
    rules:
      - alert: AnabranchDeadLettersBlocked
        expr: sum by (job, instance, consumergroup) (anabranch_group_dead_letters_blocked) > 0 or sum by (job, instance, consumergroup) (anabranch_share_group_blocked_partitions) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Failing records of group {{ $labels.consumergroup }} are not moved to its dead-letter topic"
          description: "The topic cannot be written, or every record fails. `anabranch group explain` says which."
          runbook_url: docs/operate/alerts.md

  - name: anabranch-upstream
    rules:
      - alert: AnabranchShardWithoutOwner
        expr: max by (job, name, shard) (anabranch_upstream_info * on (job, instance) group_left () anabranch_upstream_owner) == 0 or count_values by (job, name) ("shard", anabranch_upstream_info * on (job, instance) group_left () (anabranch_upstream_own_shard and on (job, instance) anabranch_upstream_owner == 0))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Shard {{ $labels.shard }} of the deployment {{ $labels.name }} has no owner"
          description: "Its consumers wait. The nodes' logs say why none takes over, and `anabranch doctor` with a node's settings checks Kafka."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchGroupsWaitForLock
        expr: anabranch_upstream_groups{state="waiting"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Groups wait at {{ $labels.instance }} because they cannot be locked in Kafka"
          description: "Their members at this node read nothing. Usually a group still has members in Kafka or at another shard; the node's log names it."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchNodeGetsNoWork
        expr: anabranch_upstream_hindered{cause!~"drained|stopping"} == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} gets no work: it is {{ $labels.cause }}"
          description: "The other nodes have its topics and groups. Its log and the console's page Nodes say why."
          runbook_url: docs/operate/alerts.md

      - alert: AnabranchTopicsTiedToOneNode
        expr: anabranch_upstream_tied_percent > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} ties {{ $value }} % of the traffic to {{ $labels.instance }}"
          description: "Further nodes cannot take any of it. The console's page Nodes lists the topics, and the other groups that tie them."
          runbook_url: docs/operate/alerts.md

      # Below 1 MB/s the extra reads cost Kafka too little to matter.
      - alert: AnabranchReadAmplification
        expr: rate(anabranch_upstream_read_bytes_total[10m]) / rate(anabranch_fetched_bytes_total[10m]) > 2.5 and rate(anabranch_upstream_read_bytes_total[10m]) > 1000000
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reads {{ $value | humanize }} bytes from Kafka for each byte that it delivers"
          description: "The members of a split are further apart than the cache holds. Raise upstream.cache.disk.bytes or upstream.cache.bytes."
          runbook_url: docs/operate/alerts.md
