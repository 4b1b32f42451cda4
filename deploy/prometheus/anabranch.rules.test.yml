# promtool test rules anabranch.rules.test.yml
rule_files:
  - anabranch.rules.yml

evaluation_interval: 1m

tests:
  - name: certificates that expire, and files that do not match, also at the port of a second shard
    interval: 1m
    input_series:
      - series: 'anabranch_tls_certificate_expiry_timestamp_seconds{job="anabranch",instance="a:9099",listener="upstream"}'
        values: "518400x20"
      - series: 'anabranch_tls_certificate_expiry_timestamp_seconds{job="anabranch",instance="a:9099",listener="upstream-ca"}'
        values: "691200x20"
      - series: 'anabranch_tls_certificate_expiry_timestamp_seconds{job="anabranch",instance="a:9099",listener="0.0.0.0:9093"}'
        values: "0x20"
      - series: 'anabranch_tls_certificate_expiry_timestamp_seconds{job="anabranch",instance="a:9099",listener="schema-registry"}'
        values: "518400x9 7776000x10"
      - series: 'anabranch_tls_certificate_expiry_timestamp_seconds{job="anabranch",instance="a:9100",listener="upstream"}'
        values: "518400x20"
      - series: 'anabranch_tls_reload_failed{job="anabranch",instance="a:9099",listener="upstream"}'
        values: "1x20"
      - series: 'anabranch_tls_reload_failed{job="anabranch",instance="a:9099",listener="0.0.0.0:9093"}'
        values: "0x12 1x7"
      - series: 'anabranch_tls_reload_failed{job="anabranch",instance="a:9100",listener="upstream"}'
        values: "1x20"
      - series: 'anabranch_upstream_info{job="anabranch",instance="a:9100",name="default",shard="1"}'
        values: "1x20"
    alert_rule_test:
      - eval_time: 15m
        alertname: AnabranchCertificateExpires
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              listener: upstream
            exp_annotations:
              summary: "The certificate that a:9099 has for upstream must be renewed"
              description: "It expires in less than 7 days, or has expired. Replace its files, which are read again without a restart."
              runbook_url: docs/operate/alerts.md
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              listener: 0.0.0.0:9093
            exp_annotations:
              summary: "The certificate that a:9099 has for 0.0.0.0:9093 must be renewed"
              description: "It expires in less than 7 days, or has expired. Replace its files, which are read again without a restart."
              runbook_url: docs/operate/alerts.md
      - eval_time: 15m
        alertname: AnabranchTlsReloadFails
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              listener: upstream
            exp_annotations:
              summary: "a:9099 cannot load its TLS files for upstream"
              description: "The old ones stay in use until they expire, and a restart would fail. The log names the file."
              runbook_url: docs/operate/alerts.md

  - name: a broker that is gone, and one that is there
    interval: 1m
    input_series:
      - series: 'up{job="anabranch",instance="a:9099"}'
        values: "1 0 0 0"
      - series: 'up{job="anabranch",instance="b:9099"}'
        values: "1 1 1 1"
    alert_rule_test:
      - eval_time: 1m
        alertname: AnabranchDown
        exp_alerts: []
      - eval_time: 3m
        alertname: AnabranchDown
        exp_alerts:
          - exp_labels:
              severity: critical
              job: anabranch
              instance: a:9099
            exp_annotations:
              summary: "a:9099 does not respond"
              description: "The broker's HTTP listener has not responded for a minute. `anabranch doctor` on its machine says what is wrong."
              runbook_url: docs/operate/alerts.md

  - name: members without work are worth a word only while records wait
    interval: 1m
    input_series:
      - series: 'anabranch_group_idle_members{job="anabranch",instance="a:9099",consumergroup="busy"}'
        values: "2x30"
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="a:9099",consumergroup="busy",topic="t"}'
        values: "400x30"
      - series: 'anabranch_group_idle_members{job="anabranch",instance="a:9099",consumergroup="calm"}'
        values: "2x30"
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="a:9099",consumergroup="calm",topic="t"}'
        values: "0x30"
    alert_rule_test:
      - eval_time: 20m
        alertname: AnabranchMembersIdle
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              consumergroup: busy
            exp_annotations:
              summary: "2 members of group busy have nothing to do while records wait"
              description: "`anabranch group explain busy` says why nothing was split for them."
              runbook_url: docs/operate/alerts.md

  - name: a group nears the retention, which is then raised
    interval: 1m
    input_series:
      - series: 'anabranch_group_retention_used_ratio{job="anabranch",instance="a:9099",consumergroup="g",topic="t"}'
        values: "0.7x10 0.9x10 0.4x10"
    alert_rule_test:
      - eval_time: 10m
        alertname: AnabranchGroupNearRetention
        exp_alerts: []
      - eval_time: 18m
        alertname: AnabranchGroupNearRetention
        exp_alerts:
          - exp_labels:
              severity: critical
              job: anabranch
              instance: a:9099
              consumergroup: g
              topic: t
            exp_annotations:
              summary: "Group g is near the retention of t"
              description: "Its oldest unprocessed records may soon be deleted. `anabranch group explain g` names the partition, and the setting to raise."
              runbook_url: docs/operate/alerts.md
      - eval_time: 26m
        alertname: AnabranchGroupNearRetention
        exp_alerts: []

  - name: a first loss, and another one later
    interval: 1m
    input_series:
      - series: 'anabranch_group_lost_records_total{job="anabranch",instance="a:9099",consumergroup="g",topic="t"}'
        values: "_x5 40x90 70x10"
    alert_rule_test:
      - eval_time: 7m
        alertname: AnabranchGroupLostRecords
        exp_alerts:
          - exp_labels:
              severity: critical
              job: anabranch
              instance: a:9099
              consumergroup: g
              topic: t
            exp_annotations:
              summary: "Group g has lost records of t"
              description: "They were deleted or skipped before the group had committed them; the broker's log says which. `anabranch group explain g` says how many, and shows the slices that are behind."
              runbook_url: docs/operate/alerts.md
      - eval_time: 80m
        alertname: AnabranchGroupLostRecords
        exp_alerts: []
      - eval_time: 100m
        alertname: AnabranchGroupLostRecords
        exp_alerts:
          - exp_labels:
              severity: critical
              job: anabranch
              instance: a:9099
              consumergroup: g
              topic: t
            exp_annotations:
              summary: "Group g has lost records of t"
              description: "They were deleted or skipped before the group had committed them; the broker's log says which. `anabranch group explain g` says how many, and shows the slices that are behind."
              runbook_url: docs/operate/alerts.md

  - name: first records without their ordering key, and more later
    interval: 1m
    input_series:
      - series: 'anabranch_group_missing_ordering_key_records_total{job="anabranch",instance="a:9099",consumergroup="g",topic="t"}'
        values: "_x5 40x90 70x10"
    alert_rule_test:
      - eval_time: 7m
        alertname: AnabranchOrderingKeyMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              consumergroup: g
              topic: t
            exp_annotations:
              summary: "Group g has got records of t without their ordering key"
              description: "A split has delivered them in no order with the others. `anabranch group explain g` names the latest; correct the producer, or add an alternative to the ordering key."
              runbook_url: docs/operate/alerts.md
      - eval_time: 80m
        alertname: AnabranchOrderingKeyMissing
        exp_alerts: []
      - eval_time: 100m
        alertname: AnabranchOrderingKeyMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              consumergroup: g
              topic: t
            exp_annotations:
              summary: "Group g has got records of t without their ordering key"
              description: "A split has delivered them in no order with the others. `anabranch group explain g` names the latest; correct the producer, or add an alternative to the ordering key."
              runbook_url: docs/operate/alerts.md

  - name: a group that was left alone with its records, and one of another exporter
    interval: 1m
    input_series:
      - series: 'anabranch_group_members{job="anabranch",instance="a:9099",consumergroup="g"}'
        values: "0x30"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="g",topic="t"}'
        values: "0x5 7x25"
      - series: 'anabranch_build_info{job="anabranch",instance="a:9099"}'
        values: "1x30"
      - series: 'kafka_consumergroup_members{job="kafka",instance="e:9308",consumergroup="other"}'
        values: "0x30"
      - series: 'kafka_consumergroup_lag_sum{job="kafka",instance="e:9308",consumergroup="other",topic="t"}'
        values: "7x30"
    alert_rule_test:
      - eval_time: 15m
        alertname: AnabranchGroupWithoutMembers
        exp_alerts: []
      - eval_time: 25m
        alertname: AnabranchGroupWithoutMembers
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              consumergroup: g
            exp_annotations:
              summary: "Group g has unread records and no members"
              description: "Start its consumers, or delete the group if it is not used any more: `anabranch group delete g`."
              runbook_url: docs/operate/alerts.md

  - name: a job that stayed for minutes, and a service that is down through a restart of the broker until it returns
    interval: 1m
    input_series:
      - series: 'anabranch_group_members{job="anabranch",instance="a:9099",consumergroup="ci-7"}'
        values: "0x19 stale _ _ 0x17"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="ci-7",topic="t"}'
        values: "7x19 stale _ _ 7x17"
      - series: 'anabranch_group_longest_stay_seconds{job="anabranch",instance="a:9099",consumergroup="ci-7"}'
        values: "600x19 stale _ _ 600x17"
      - series: 'anabranch_group_members{job="anabranch",instance="a:9099",consumergroup="g"}'
        values: "0x19 stale _ _ 0x6 1x10"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="g",topic="t"}'
        values: "7x19 stale _ _ 7x17"
      - series: 'anabranch_group_longest_stay_seconds{job="anabranch",instance="a:9099",consumergroup="g"}'
        values: "86400x19 stale _ _ 86400x6 stale"
    alert_rule_test:
      - eval_time: 19m
        alertname: AnabranchGroupWithoutMembers
        exp_alerts: &service_is_down
          - exp_labels: {severity: warning, job: anabranch, instance: "a:9099", consumergroup: g}
            exp_annotations:
              summary: "Group g has unread records and no members"
              description: "Start its consumers, or delete the group if it is not used any more: `anabranch group delete g`."
              runbook_url: docs/operate/alerts.md
      - eval_time: 22m
        alertname: AnabranchGroupWithoutMembers
        exp_alerts: *service_is_down
      - eval_time: 25m
        alertname: AnabranchGroupWithoutMembers
        exp_alerts: *service_is_down
      - eval_time: 30m
        alertname: AnabranchGroupWithoutMembers
        exp_alerts: []
      - eval_time: 40m
        alertname: AnabranchGroupWithoutMembers
        exp_alerts: []

  - name: two stopped groups with lag in a topic that they no longer read, and one of them in its own too
    interval: 1m
    input_series:
      - series: 'anabranch_group_members{job="anabranch",instance="a:9099",consumergroup="idle"}'
        values: "0x20"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="idle",topic="old"}'
        values: "90x20"
      - series: 'anabranch_group_unprocessed_records{job="anabranch",instance="a:9099",consumergroup="idle",topic="old"}'
        values: "0x20"
      - series: 'anabranch_group_members{job="anabranch",instance="a:9099",consumergroup="g"}'
        values: "0x20"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="g",topic="old"}'
        values: "90x20"
      - series: 'anabranch_group_unprocessed_records{job="anabranch",instance="a:9099",consumergroup="g",topic="old"}'
        values: "0x20"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="g",topic="t"}'
        values: "7x20"
      - series: 'anabranch_group_unprocessed_records{job="anabranch",instance="a:9099",consumergroup="g",topic="t"}'
        values: "7x20"
    alert_rule_test:
      - eval_time: 19m
        alertname: AnabranchGroupWithoutMembers
        exp_alerts: *service_is_down

  - name: one alert for each broker, whether it has the kafka_* series or not
    interval: 1m
    input_series:
      - series: 'anabranch_build_info{job="anabranch",instance="ours:9099"}'
        values: "1x30"
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="ours:9099",consumergroup="g",topic="t"}'
        values: "900x30"
      - series: 'anabranch_group_members{job="anabranch",instance="ours:9099",consumergroup="g"}'
        values: "0x30"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="ours:9099",consumergroup="g",topic="t"}'
        values: "10+10x30"
      - series: 'anabranch_build_info{job="anabranch",instance="both:9099"}'
        values: "1x30"
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="both:9099",consumergroup="g",topic="t"}'
        values: "900x30"
      - series: 'kafka_consumergroup_members{job="anabranch",instance="both:9099",consumergroup="g"}'
        values: "0x30"
      - series: 'kafka_consumergroup_lag_sum{job="anabranch",instance="both:9099",consumergroup="g",topic="t"}'
        values: "10+10x30"
      - series: 'anabranch_group_members{job="anabranch",instance="both:9099",consumergroup="g"}'
        values: "0x30"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="both:9099",consumergroup="g",topic="t"}'
        values: "10+10x30"
    alert_rule_test:
      - eval_time: 25m
        alertname: AnabranchGroupWithoutMembers
        exp_alerts:
          - exp_labels: {severity: warning, job: anabranch, instance: "ours:9099", consumergroup: g}
            exp_annotations: &without_members
              summary: "Group g has unread records and no members"
              description: "Start its consumers, or delete the group if it is not used any more: `anabranch group delete g`."
              runbook_url: docs/operate/alerts.md
          - exp_labels: {severity: warning, job: anabranch, instance: "both:9099", consumergroup: g}
            exp_annotations: *without_members
      - eval_time: 25m
        alertname: AnabranchGroupFallsBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: anabranch, instance: "ours:9099", consumergroup: g, topic: t}
            exp_annotations: &falls_behind
              summary: "Group g is 15m 0s behind in t, and falls further behind"
              description: "anabranch_group_desired_members says how many members would catch up within a minute."
              runbook_url: docs/operate/alerts.md
          - exp_labels: {severity: warning, job: anabranch, instance: "both:9099", consumergroup: g, topic: t}
            exp_annotations: *falls_behind

  - name: groups that defer, whose lag grows by the new records that are done
    interval: 1m
    input_series:
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="a:9099",consumergroup="well",topic="t"}'
        values: "900x30"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="well",topic="t"}'
        values: "9000+800x30"
      - series: 'anabranch_group_deferred_records{job="anabranch",instance="a:9099",consumergroup="well",topic="t"}'
        values: "9000-100x30"
      - series: 'anabranch_group_new_records{job="anabranch",instance="a:9099",consumergroup="well",topic="t"}'
        values: "5x30"
      - series: 'anabranch_group_new_lag_seconds{job="anabranch",instance="a:9099",consumergroup="well",topic="t"}'
        values: "2x30"
      - series: 'anabranch_group_deferral_keepers{job="anabranch",instance="a:9099",consumergroup="well"}'
        values: "1x30"
      - series: 'anabranch_group_members{job="anabranch",instance="a:9099",consumergroup="well"}'
        values: "4x30"
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="a:9099",consumergroup="short",topic="t"}'
        values: "900x30"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="short",topic="t"}'
        values: "9000+800x30"
      - series: 'anabranch_group_deferred_records{job="anabranch",instance="a:9099",consumergroup="short",topic="t"}'
        values: "9000-100x30"
      - series: 'anabranch_group_new_records{job="anabranch",instance="a:9099",consumergroup="short",topic="t"}'
        values: "5+900x30"
      - series: 'anabranch_group_new_lag_seconds{job="anabranch",instance="a:9099",consumergroup="short",topic="t"}'
        values: "120x30"
      - series: 'anabranch_group_deferral_keepers{job="anabranch",instance="a:9099",consumergroup="short"}'
        values: "1x30"
      - series: 'anabranch_group_members{job="anabranch",instance="a:9099",consumergroup="short"}'
        values: "4x30"
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="a:9099",consumergroup="cancelled",topic="t"}'
        values: "900x30"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="cancelled",topic="t"}'
        values: "9000+800x30"
      - series: 'anabranch_group_deferred_records{job="anabranch",instance="a:9099",consumergroup="cancelled",topic="t"}'
        values: "9000-100x30"
      - series: 'anabranch_group_new_records{job="anabranch",instance="a:9099",consumergroup="cancelled",topic="t"}'
        values: "5+50x30"
      - series: 'anabranch_group_new_lag_seconds{job="anabranch",instance="a:9099",consumergroup="cancelled",topic="t"}'
        values: "120x30"
      - series: 'anabranch_group_deferral_keepers{job="anabranch",instance="a:9099",consumergroup="cancelled"}'
        values: "0x30"
      - series: 'anabranch_group_members{job="anabranch",instance="a:9099",consumergroup="cancelled"}'
        values: "4x30"
    alert_rule_test:
      - eval_time: 25m
        alertname: AnabranchGroupFallsBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: anabranch, instance: "a:9099", consumergroup: short, topic: t}
            exp_annotations:
              summary: "Group short is 15m 0s behind in t, and falls further behind"
              description: "anabranch_group_desired_members says how many members would catch up within a minute."
              runbook_url: docs/operate/alerts.md
      - eval_time: 25m
        alertname: AnabranchNewRecordsWait
        exp_alerts:
          - exp_labels: {severity: warning, job: anabranch, instance: "a:9099", consumergroup: short, topic: t}
            exp_annotations:
              summary: "New records of t wait for 2m 0s, although group short has keepers for them"
              description: "`anabranch group explain short` says whether it needs more keepers, or one of them is stalled."
              runbook_url: docs/operate/alerts.md

  - name: what an operator has suspended is no lag, but what waits beside it is
    interval: 1m
    input_series:
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="a:9099",consumergroup="draining",topic="t"}'
        values: "900x30"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="draining",topic="t"}'
        values: "9000+800x30"
      - series: 'anabranch_group_unprocessed_records{job="anabranch",instance="a:9099",consumergroup="draining",topic="t"}'
        values: "9000-100x30"
      - series: 'anabranch_group_suspended_records{job="anabranch",instance="a:9099",consumergroup="draining",topic="t"}'
        values: "0+700x30"
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="a:9099",consumergroup="growing",topic="t"}'
        values: "900x30"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="growing",topic="t"}'
        values: "9000+800x30"
      - series: 'anabranch_group_unprocessed_records{job="anabranch",instance="a:9099",consumergroup="growing",topic="t"}'
        values: "9000+100x30"
      - series: 'anabranch_group_suspended_records{job="anabranch",instance="a:9099",consumergroup="growing",topic="t"}'
        values: "0+700x30"
      - series: 'anabranch_group_lag_seconds{job="anabranch",instance="a:9099",consumergroup="stopped",topic="t"}'
        values: "900x30"
      - series: 'anabranch_group_lag_records{job="anabranch",instance="a:9099",consumergroup="stopped",topic="t"}'
        values: "9000+800x30"
      - series: 'anabranch_group_hottest_slot_share{job="anabranch",instance="a:9099",consumergroup="stopped",topic="t"}'
        values: "0.9x30"
      - series: 'anabranch_group_idle_members{job="anabranch",instance="a:9099",consumergroup="stopped"}'
        values: "4x30"
      - series: 'anabranch_group_withheld_partitions{job="anabranch",instance="a:9099",consumergroup="stopped",topic="t"}'
        values: "1x30"
      - series: 'anabranch_group_suspended{job="anabranch",instance="a:9099",consumergroup="stopped"}'
        values: "1x30"
      - series: 'anabranch_group_withheld_partitions{job="anabranch",instance="a:9099",consumergroup="whole",topic="t"}'
        values: "2x30"
      - series: 'anabranch_group_withheld_partitions{job="anabranch",instance="a:9099",consumergroup="brief",topic="t"}'
        values: "_x23 1 stale"
    alert_rule_test:
      - eval_time: 25m
        alertname: AnabranchGroupFallsBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: anabranch, instance: "a:9099", consumergroup: growing, topic: t}
            exp_annotations:
              summary: "Group growing is 15m 0s behind in t, and falls further behind"
              description: "anabranch_group_desired_members says how many members would catch up within a minute."
              runbook_url: docs/operate/alerts.md
      - eval_time: 25m
        alertname: AnabranchMembersIdle
        exp_alerts: []
      - eval_time: 25m
        alertname: AnabranchHotKey
        exp_alerts: []
      - eval_time: 25m
        alertname: AnabranchPartitionWaitsForKey
        exp_alerts:
          - exp_labels: {severity: warning, job: anabranch, instance: "a:9099", consumergroup: whole, topic: t}
            exp_annotations:
              summary: "Group whole reads nothing of 2 partitions of t, because one key is suspended"
              description: "They cannot be split, or have a record without its key, so all their keys wait. `anabranch group explain whole` has the cause and the remedy."
              runbook_url: docs/operate/alerts.md

  - name: a key that keeps failing, and one that recovers
    interval: 1m
    input_series:
      - series: 'anabranch_group_failing_key_seconds{job="anabranch",instance="a:9099",consumergroup="lasting",topic="t"}'
        values: "0+60x10"
      - series: 'anabranch_group_failing_key_seconds{job="anabranch",instance="a:9099",consumergroup="recovered",topic="t"}'
        values: "0+60x4 stale"
    alert_rule_test:
      - eval_time: 4m
        alertname: AnabranchKeyFails
        exp_alerts: []
      - eval_time: 6m
        alertname: AnabranchKeyFails
        exp_alerts:
          - exp_labels: {severity: warning, job: anabranch, instance: "a:9099", consumergroup: lasting, topic: t}
            exp_annotations:
              summary: "Group lasting has failed at a key of t for 6m 0s"
              description: "That key's records wait in order. `anabranch group explain lasting` names the key and its record, and says whether other keys wait too."
              runbook_url: docs/operate/alerts.md

  - name: a disk that fills up, and one that is just small
    interval: 1m
    input_series:
      - series: 'anabranch_disk_free_bytes{job="anabranch",instance="a:9099"}'
        values: "100000000000-500000000x120"
      - series: 'anabranch_disk_size_bytes{job="anabranch",instance="a:9099"}'
        values: "200000000000x120"
      - series: 'anabranch_disk_free_bytes{job="anabranch",instance="b:9099"}'
        values: "20000000000x120"
      - series: 'anabranch_disk_size_bytes{job="anabranch",instance="b:9099"}'
        values: "200000000000x120"
    alert_rule_test:
      - eval_time: 100m
        alertname: AnabranchDiskFillsUp
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
            exp_annotations:
              summary: "The disk of a:9099 will be almost full within four hours"
              description: "At the speed of the last hour. Shorten retention or add space before records are rejected."
              runbook_url: docs/operate/alerts.md

  - name: handovers that are undone again and again
    interval: 1m
    input_series:
      - series: 'anabranch_decisions_ended_total{job="anabranch",instance="a:9099",end="undone"}'
        values: "0x10 0+1x20"
      - series: 'anabranch_decisions_ended_total{job="anabranch",instance="a:9099",end="done"}'
        values: "0+9x30"
    alert_rule_test:
      - eval_time: 10m
        alertname: AnabranchHandOversUndone
        exp_alerts: []
      - eval_time: 30m
        alertname: AnabranchHandOversUndone
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              end: undone
            exp_annotations:
              summary: "19 handovers of a:9099 were undone within half an hour"
              description: "Members did not commit in time what they had been sent. `anabranch decisions` names them; a longer elastic.fence.timeout.ms, or more frequent commits, help."
              runbook_url: docs/operate/alerts.md

  - name: a transaction that stays open, and short ones
    interval: 1m
    input_series:
      - series: 'anabranch_transaction_oldest_open_seconds{job="anabranch",instance="a:9099"}'
        values: "0+60x8 0x5"
      - series: 'anabranch_transaction_oldest_open_seconds{job="anabranch",instance="b:9099"}'
        values: "30x14"
    alert_rule_test:
      - eval_time: 5m
        alertname: AnabranchTransactionOpenLong
        exp_alerts: []
      - eval_time: 6m
        alertname: AnabranchTransactionOpenLong
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
            exp_annotations:
              summary: "A transaction on a:9099 has been open for over five minutes"
              description: "Consumers of committed records wait for it in its partitions. `anabranch txn list` names it."
              runbook_url: docs/operate/alerts.md
      - eval_time: 9m
        alertname: AnabranchTransactionOpenLong
        exp_alerts: []

  - name: aborted transactions that stay, and ones that retention deletes
    interval: 1m
    input_series:
      - series: 'anabranch_transaction_aborted_ranges{job="anabranch",instance="a:9099"}'
        values: "2000000x20"
      - series: 'anabranch_transaction_aborted_ranges{job="anabranch",instance="b:9099"}'
        values: "2000000x9 500x10"
    alert_rule_test:
      - eval_time: 9m
        alertname: AnabranchManyAbortedTransactions
        exp_alerts: []
      - eval_time: 20m
        alertname: AnabranchManyAbortedTransactions
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
            exp_annotations:
              summary: "a:9099 remembers 2M aborted transactions"
              description: "They stay in memory and in every snapshot until their records are deleted."
              runbook_url: docs/operate/alerts.md

  - name: a cleaner that is slow, and one that fails
    interval: 1m
    input_series:
      - series: 'anabranch_compaction_behind_seconds{job="anabranch",instance="a:9099"}'
        values: "0+60x90"
      - series: 'anabranch_compaction_behind_seconds{job="anabranch",instance="b:9099"}'
        values: "0+60x90"
      - series: 'anabranch_compaction_failing{job="anabranch",instance="b:9099",topic="prices",partition="0"}'
        values: "1x90"
      - series: 'anabranch_compaction_failing{job="anabranch",instance="a:9099",topic="prices",partition="0"}'
        values: "1x3 stale"
    alert_rule_test:
      - eval_time: 10m
        alertname: AnabranchCompactionFails
        exp_alerts: []
      - eval_time: 20m
        alertname: AnabranchCompactionFails
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: b:9099
              topic: prices
              partition: "0"
            exp_annotations:
              summary: "Compaction of prices-0 on b:9099 keeps failing"
              description: "The partition grows meanwhile. The broker's log says why."
              runbook_url: docs/operate/alerts.md
      - eval_time: 60m
        alertname: AnabranchCompactionFallsBehind
        exp_alerts: []
      - eval_time: 90m
        alertname: AnabranchCompactionFallsBehind
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
            exp_annotations:
              summary: "Compaction on a:9099 is 1h 30m 0s behind"
              description: "A partition has been due all that time, and grows meanwhile."
              runbook_url: docs/operate/alerts.md

  - name: a shard that is taken over, one that is not, and another deployment
    interval: 1m
    input_series:
      - series: 'anabranch_upstream_info{job="anabranch",instance="a:9099",name="one",shard="0"}'
        values: "1 1 stale"
      - series: 'anabranch_upstream_owner{job="anabranch",instance="a:9099"}'
        values: "1 1 stale"
      - series: 'anabranch_upstream_info{job="anabranch",instance="b:9099",name="one",shard="0"}'
        values: "1x8"
      - series: 'anabranch_upstream_owner{job="anabranch",instance="b:9099"}'
        values: "0 0 0 1x5"
      - series: 'anabranch_upstream_info{job="anabranch",instance="a:9100",name="one",shard="1"}'
        values: "1 1 stale"
      - series: 'anabranch_upstream_owner{job="anabranch",instance="a:9100"}'
        values: "1 1 stale"
      - series: 'anabranch_upstream_info{job="anabranch",instance="b:9100",name="one",shard="1"}'
        values: "1x8"
      - series: 'anabranch_upstream_owner{job="anabranch",instance="b:9100"}'
        values: "0x8"
      - series: 'anabranch_upstream_info{job="anabranch",instance="c:9100",name="two",shard="1"}'
        values: "1x8"
      - series: 'anabranch_upstream_owner{job="anabranch",instance="c:9100"}'
        values: "1x8"
    alert_rule_test:
      - eval_time: 2m
        alertname: AnabranchShardWithoutOwner
        exp_alerts: []
      - eval_time: 3m
        alertname: AnabranchShardWithoutOwner
        exp_alerts:
          - exp_labels:
              severity: critical
              job: anabranch
              name: one
              shard: "1"
            exp_annotations:
              summary: "Shard 1 of the deployment one has no owner"
              description: "Its consumers wait. The nodes' logs say why none takes over, and `anabranch doctor` with a node's settings checks Kafka."
              runbook_url: docs/operate/alerts.md

  - name: one of two nodes that share the work does not serve its shard
    interval: 1m
    input_series:
      - series: 'anabranch_upstream_info{job="anabranch",instance="a:9099",name="one",shard="0"}'
        values: "1x3"
      - series: 'anabranch_upstream_owner{job="anabranch",instance="a:9099"}'
        values: "1x3"
      - series: 'anabranch_upstream_own_shard{job="anabranch",instance="a:9099"}'
        values: "0x3"
      - series: 'anabranch_upstream_info{job="anabranch",instance="b:9099",name="one",shard="0"}'
        values: "1x3"
      - series: 'anabranch_upstream_owner{job="anabranch",instance="b:9099"}'
        values: "0x3"
      - series: 'anabranch_upstream_own_shard{job="anabranch",instance="b:9099"}'
        values: "2x3"
    alert_rule_test:
      - eval_time: 2m
        alertname: AnabranchShardWithoutOwner
        exp_alerts:
          - exp_labels:
              severity: critical
              job: anabranch
              name: one
              shard: "2"
            exp_annotations:
              summary: "Shard 2 of the deployment one has no owner"
              description: "Its consumers wait. The nodes' logs say why none takes over, and `anabranch doctor` with a node's settings checks Kafka."
              runbook_url: docs/operate/alerts.md

  - name: a group that waits during a rolling deployment, and one that keeps waiting
    interval: 1m
    input_series:
      - series: 'anabranch_upstream_groups{job="anabranch",instance="a:9099",state="held"}'
        values: "3x20"
      - series: 'anabranch_upstream_groups{job="anabranch",instance="a:9099",state="waiting"}'
        values: "1x10 0x10"
      - series: 'anabranch_upstream_groups{job="anabranch",instance="b:9099",state="waiting"}'
        values: "1x20"
    alert_rule_test:
      - eval_time: 10m
        alertname: AnabranchGroupsWaitForLock
        exp_alerts: []
      - eval_time: 16m
        alertname: AnabranchGroupsWaitForLock
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: b:9099
              state: waiting
            exp_annotations:
              summary: "Groups wait at b:9099 because they cannot be locked in Kafka"
              description: "Their members at this node read nothing. Usually a group still has members in Kafka or at another shard; the node's log names it."
              runbook_url: docs/operate/alerts.md

  - name: an unfit node beside a drained one, and ties that last beside ties that end
    interval: 1m
    input_series:
      - series: 'anabranch_upstream_hindered{job="anabranch",instance="a:9099",cause="unfit"}'
        values: "1x20"
      - series: 'anabranch_upstream_hindered{job="anabranch",instance="b:9099",cause="drained"}'
        values: "1x20"
      - series: 'anabranch_upstream_tied_percent{job="anabranch",instance="c:9099",consumergroup="jobs"}'
        values: "80x20"
      - series: 'anabranch_upstream_tied_percent{job="anabranch",instance="c:9099",consumergroup="archive"}'
        values: "80x10 stale"
    alert_rule_test:
      - eval_time: 20m
        alertname: AnabranchNodeGetsNoWork
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              cause: unfit
            exp_annotations:
              summary: "a:9099 gets no work: it is unfit"
              description: "The other nodes have its topics and groups. Its log and the console's page Nodes say why."
              runbook_url: docs/operate/alerts.md
      - eval_time: 20m
        alertname: AnabranchTopicsTiedToOneNode
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: c:9099
              consumergroup: jobs
            exp_annotations:
              summary: "Group jobs ties 80 % of the traffic to c:9099"
              description: "Further nodes cannot take any of it. The console's page Nodes lists the topics, and the other groups that tie them."
              runbook_url: docs/operate/alerts.md

  - name: a node that reads four times, one that reads once, a quiet one and a standby
    interval: 1m
    input_series:
      - series: 'anabranch_upstream_read_bytes_total{job="anabranch",instance="a:9099"}'
        values: "0+400000000x30"
      - series: 'anabranch_fetched_bytes_total{job="anabranch",instance="a:9099"}'
        values: "0+100000000x30"
      - series: 'anabranch_upstream_read_bytes_total{job="anabranch",instance="b:9099"}'
        values: "0+400000000x30"
      - series: 'anabranch_fetched_bytes_total{job="anabranch",instance="b:9099"}'
        values: "0+400000000x30"
      - series: 'anabranch_upstream_read_bytes_total{job="anabranch",instance="c:9099"}'
        values: "0+4000x30"
      - series: 'anabranch_fetched_bytes_total{job="anabranch",instance="c:9099"}'
        values: "0+100x30"
      - series: 'anabranch_upstream_read_bytes_total{job="anabranch",instance="d:9099"}'
        values: "0x30"
      - series: 'anabranch_fetched_bytes_total{job="anabranch",instance="d:9099"}'
        values: "0x30"
    alert_rule_test:
      - eval_time: 30m
        alertname: AnabranchReadAmplification
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
            exp_annotations:
              summary: "a:9099 reads 4 bytes from Kafka for each byte that it delivers"
              description: "The members of a split are further apart than the cache holds. Raise upstream.cache.disk.bytes or upstream.cache.bytes."
              runbook_url: docs/operate/alerts.md

  - name: a node with two shards is one process, and its cache is no log
    interval: 1m
    input_series:
      - series: 'anabranch_upstream_info{job="anabranch",instance="a:9099",name="one",shard="0"}'
        values: "1x70"
      - series: 'anabranch_upstream_owner{job="anabranch",instance="a:9099"}'
        values: "1x70"
      - series: 'anabranch_upstream_info{job="anabranch",instance="a:9100",name="one",shard="1"}'
        values: "1x70"
      - series: 'anabranch_upstream_owner{job="anabranch",instance="a:9100"}'
        values: "0x70"
      - series: 'process_start_time_seconds{job="anabranch",instance="a:9099"}'
        values: "1 2 3 4x10"
      - series: 'process_start_time_seconds{job="anabranch",instance="a:9100"}'
        values: "1 2 3 4x10"
      - series: 'process_open_fds{job="anabranch",instance="a:9099"}'
        values: "90x10"
      - series: 'process_open_fds{job="anabranch",instance="a:9100"}'
        values: "90x10"
      - series: 'process_max_fds{job="anabranch",instance="a:9099"}'
        values: "100x10"
      - series: 'process_max_fds{job="anabranch",instance="a:9100"}'
        values: "100x10"
      - series: 'anabranch_disk_free_bytes{job="anabranch",instance="a:9099"}'
        values: "10000-100x70"
      - series: 'anabranch_disk_size_bytes{job="anabranch",instance="a:9099"}'
        values: "10000x70"
    alert_rule_test:
      - eval_time: 10m
        alertname: AnabranchRestartsOften
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
            exp_annotations:
              summary: "a:9099 was started 3 times within half an hour"
              description: "It ends by itself when the disk fails, and is then started again. Its last log lines say why."
              runbook_url: docs/operate/alerts.md
      - eval_time: 10m
        alertname: AnabranchFilesRunOut
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
            exp_annotations:
              summary: "a:9099 has used 90% of its files and sockets"
              description: "Raise the limit (LimitNOFILE= of the unit, or ulimit -n), or find out who opens so many connections."
              runbook_url: docs/operate/alerts.md
      - eval_time: 70m
        alertname: AnabranchDiskFillsUp
        exp_alerts: []

  - interval: 1m
    input_series:
      - series: 'anabranch_group_dead_letters_blocked{job="anabranch",instance="a:9099",consumergroup="billing"}'
        values: "1x10"
      - series: 'anabranch_group_dead_letters_blocked{job="anabranch",instance="a:9099",consumergroup="brief"}'
        values: "0x7 1x2"
      - series: 'anabranch_share_group_blocked_partitions{job="anabranch",instance="a:9099",consumergroup="payments",topic="t"}'
        values: "2x10"
    alert_rule_test:
      - eval_time: 10m
        alertname: AnabranchDeadLettersBlocked
        exp_alerts:
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              consumergroup: billing
            exp_annotations:
              summary: "Failing records of group billing are not moved to its dead-letter topic"
              description: "The topic cannot be written, or every record fails. `anabranch group explain` says which."
              runbook_url: docs/operate/alerts.md
          - exp_labels:
              severity: warning
              job: anabranch
              instance: a:9099
              consumergroup: payments
            exp_annotations:
              summary: "Failing records of group payments are not moved to its dead-letter topic"
              description: "The topic cannot be written, or every record fails. `anabranch group explain` says which."
              runbook_url: docs/operate/alerts.md
