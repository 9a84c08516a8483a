# Tests for `promtool test rules`: both sides of each threshold, durations, and cases that must not fire. Each job is one case,
# and each test lists all firing alerts. chaos/soak/alerts_test.go verifies on real nodes that the metrics behave this way.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: disks above 75 and 85 %, and not one of unknown size
    interval: 1m
    input_series:
      - {series: 'pontoon_disk_free_bytes{job="pontoon-75"}', values: 25x20}
      - {series: 'pontoon_disk_size_bytes{job="pontoon-75"}', values: 100x20}
      - {series: 'pontoon_disk_free_bytes{job="pontoon-76"}', values: 24x20}
      - {series: 'pontoon_disk_size_bytes{job="pontoon-76"}', values: 100x20}
      - {series: 'pontoon_disk_free_bytes{job="pontoon-85"}', values: 15x20}
      - {series: 'pontoon_disk_size_bytes{job="pontoon-85"}', values: 100x20}
      - {series: 'pontoon_disk_free_bytes{job="pontoon-86"}', values: 14x20}
      - {series: 'pontoon_disk_size_bytes{job="pontoon-86"}', values: 100x20}
      - {series: 'pontoon_disk_free_bytes{job="pontoon-unknown"}', values: 5x20}
      - {series: 'pontoon_disk_size_bytes{job="pontoon-unknown"}', values: 0x20}
    promql_expr_test:
      - expr: &firing 'sum without (alertstate) (ALERTS{alertstate="firing", job!=""})'
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PontoonDiskFilling", severity="warning", job="pontoon-76"}', value: 1}
          - {labels: '{alertname="PontoonDiskFilling", severity="warning", job="pontoon-85"}', value: 1}
          - {labels: '{alertname="PontoonDiskFilling", severity="warning", job="pontoon-86"}', value: 1}
          - {labels: '{alertname="PontoonDiskFilling", severity="critical", job="pontoon-86"}', value: 1}

  - name: quotas above 75 and 85 %, once for all nodes, and not the trash
    interval: 1m
    input_series:
      - {series: 'pontoon_quota_usage{job="pontoon-a", project="p75", resource="tags"}', values: 75x20}
      - {series: 'pontoon_quota_limit{job="pontoon-a", project="p75", resource="tags"}', values: 100x20}
      - {series: 'pontoon_quota_usage{job="pontoon-a", project="p76", resource="tags"}', values: 76x20}
      - {series: 'pontoon_quota_limit{job="pontoon-a", project="p76", resource="tags"}', values: 100x20}
      - {series: 'pontoon_quota_usage{job="pontoon-a", project="p85", resource="tags"}', values: 85x20}
      - {series: 'pontoon_quota_limit{job="pontoon-a", project="p85", resource="tags"}', values: 100x20}
      - {series: 'pontoon_quota_usage{job="pontoon-a", project="p86", resource="used_bytes", instance="1"}', values: 86x20}
      - {series: 'pontoon_quota_limit{job="pontoon-a", project="p86", resource="used_bytes", instance="1"}', values: 100x20}
      - {series: 'pontoon_quota_usage{job="pontoon-a", project="p86", resource="used_bytes", instance="2"}', values: 86x20}
      - {series: 'pontoon_quota_limit{job="pontoon-a", project="p86", resource="used_bytes", instance="2"}', values: 100x20}
      - {series: 'pontoon_quota_usage{job="pontoon-a", project="p75", resource="held_bytes"}', values: 100x20}
      - {series: 'pontoon_quota_limit{job="pontoon-a", project="p75", resource="held_bytes"}', values: 100x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PontoonQuotaFilling", severity="warning", job="pontoon-a", project="p76", resource="tags"}', value: 1}
          - {labels: '{alertname="PontoonQuotaFilling", severity="warning", job="pontoon-a", project="p85", resource="tags"}', value: 1}
          - {labels: '{alertname="PontoonQuotaFilling", severity="warning", job="pontoon-a", project="p86", resource="used_bytes"}', value: 1}
          - {labels: '{alertname="PontoonQuotaFilling", severity="critical", job="pontoon-a", project="p86", resource="used_bytes"}', value: 1}

  - name: 5xx above 1 %, and not health checks, refusals, one failure at night or another registry
    interval: 1m
    input_series:
      - {series: 'registry_http_requests_total{job="pontoon-above", handler="blob", code="200"}', values: 0+989x20}
      - {series: 'registry_http_requests_total{job="pontoon-above", handler="blob", code="503"}', values: 0+11x20}
      - {series: 'registry_http_requests_total{job="pontoon-above", handler="health", code="200"}', values: 0+9000x20}
      - {series: 'registry_http_requests_total{job="pontoon-below", handler="blob", code="401"}', values: 0+991x20}
      - {series: 'registry_http_requests_total{job="pontoon-below", handler="blob", code="500"}', values: 0+9x20}
      - {series: 'registry_http_requests_total{job="pontoon-below", handler="health", code="503"}', values: 0+500x20}
      - {series: 'registry_http_requests_total{job="pontoon-night", handler="blob", code="500"}', values: 0x5 1x15}
      - {series: 'registry_http_requests_total{job="distribution", handler="blob", code="500"}', values: 0+9x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="PontoonServerErrors", severity="critical", job="pontoon-above"}', value: 1}

  - name: pulls above 500 ms, also beside many fast manifests, and not an idle cluster
    interval: 1m
    input_series:
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-above", what="blobs", le="0.5"}', values: 0+94x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-above", what="blobs", le="1"}', values: 0+100x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-above", what="blobs", le="+Inf"}', values: 0+100x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-above", what="manifests", le="0.5"}', values: 0+9000x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-above", what="manifests", le="1"}', values: 0+9000x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-above", what="manifests", le="+Inf"}', values: 0+9000x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-below", what="blobs", le="0.5"}', values: 0+96x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-below", what="blobs", le="1"}', values: 0+100x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-below", what="blobs", le="+Inf"}', values: 0+100x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-idle", what="blobs", le="0.5"}', values: 0+0x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-idle", what="blobs", le="1"}', values: 0+0x20}
      - {series: 'pontoon_pull_latency_seconds_bucket{job="pontoon-idle", what="blobs", le="+Inf"}', values: 0+0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="PontoonSlowPulls", severity="warning", job="pontoon-above"}', value: 1}

  - name: five failed logins in a row, until a good one
    interval: 1m
    input_series:
      - {series: 'pontoon_logins_failed_in_a_row{job="pontoon-a", instance="1"}', values: 4 5 0}
      - {series: 'pontoon_logins_failed_in_a_row{job="pontoon-a", instance="2"}', values: 4 5 4}
    promql_expr_test:
      - expr: *firing
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="PontoonFailedLogins", severity="warning", job="pontoon-a"}', value: 1}
      - expr: *firing
        eval_time: 2m
        exp_samples: []

  - name: a node down but not a restart, and one alert when all are down
    interval: 1m
    input_series:
      - {series: 'up{job="pontoon-one", instance="1"}', values: 1x10}
      - {series: 'up{job="pontoon-one", instance="2"}', values: 0x10}
      - {series: 'up{job="pontoon-one", instance="3"}', values: 1 1 0 0 0 0 1}
      - {series: 'up{job="pontoon-all", instance="1"}', values: 0x10}
      - {series: 'up{job="pontoon-all", instance="2"}', values: 0x10}
      - {series: 'up{job="database", instance="1"}', values: 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="PontoonNodeDown", severity="warning", job="pontoon-one", instance="2"}', value: 1}
          - {labels: '{alertname="PontoonAllNodesDown", severity="critical", job="pontoon-all"}', value: 1}

  - name: no tolerance, but not for a node alone; no leader, but not for one node that is cut off
    interval: 1m
    input_series:
      - {series: 'pontoon_raft_leader{job="pontoon-alone"}', values: 1x20}
      - {series: 'pontoon_raft_voters{job="pontoon-alone"}', values: 1x20}
      - {series: 'pontoon_failure_tolerance{job="pontoon-alone"}', values: 0x20}
      - {series: 'pontoon_raft_leader{job="pontoon-weak"}', values: 1x20}
      - {series: 'pontoon_raft_voters{job="pontoon-weak"}', values: 3x20}
      - {series: 'pontoon_failure_tolerance{job="pontoon-weak"}', values: 0x20}
      - {series: 'pontoon_raft_leader{job="pontoon-well"}', values: 1x20}
      - {series: 'pontoon_raft_voters{job="pontoon-well"}', values: 3x20}
      - {series: 'pontoon_failure_tolerance{job="pontoon-well"}', values: 1x20}
      - {series: 'pontoon_raft_leader_known{job="pontoon-weak", instance="1"}', values: 1x20}
      - {series: 'pontoon_raft_leader_known{job="pontoon-weak", instance="2"}', values: 0x20}
      - {series: 'pontoon_raft_leader_known{job="pontoon-lost", instance="1"}', values: 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="PontoonNoFailureTolerance", severity="warning", job="pontoon-weak"}', value: 1}
          - {labels: '{alertname="PontoonNoLeader", severity="critical", job="pontoon-lost"}', value: 1}

  - name: three elections, but not two, nor a rolling restart
    interval: 1m
    input_series:
      - {series: 'pontoon_elections_won_total{job="pontoon-three", cause="silence"}', values: 0x30 1 2 3x10}
      - {series: 'pontoon_elections_won_total{job="pontoon-two", cause="late"}', values: 0x30 1 2x10}
      - {series: 'pontoon_elections_won_total{job="pontoon-two", cause="handover"}', values: 0x30 1 2 3x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="PontoonLeaderUnstable", severity="warning", job="pontoon-three"}', value: 1}

  - name: seven days before an expiry
    interval: 1m
    input_series:
      - {series: 'pontoon_public_certificate_expiry_seconds{job="pontoon-a", instance="1"}', values: 604800-60x20}
      - {series: 'pontoon_cluster_certificate_expiry_seconds{job="pontoon-a", instance="1"}', values: 604800-60x20}
      - {series: 'pontoon_robot_secret_expiry_seconds{job="pontoon-a", instance="1"}', values: 604800-60x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="PontoonPublicCertificateExpires", severity="critical", job="pontoon-a"}', value: 1}
          - {labels: '{alertname="PontoonNodeCertificateExpires", severity="critical", job="pontoon-a", instance="1"}', value: 1}
          - {labels: '{alertname="PontoonRobotSecretExpires", severity="warning", job="pontoon-a"}', value: 1}

  - name: backups that go on failing, lag across a change of leader, and no alert for a node with an old state
    interval: 1m
    input_series:
      - {series: 'pontoon_backup_errors_total{job="pontoon-once", step="full"}', values: 0x9 1x30}
      - {series: 'pontoon_backup_errors_total{job="pontoon-again", step="full"}', values: 0 1x9 2x9 3x9}
      - {series: 'pontoon_backup_log_lag_seconds{job="pontoon-a", instance="1"}', values: 61x19 stale}
      - {series: 'pontoon_backup_log_lag_seconds{job="pontoon-a", instance="2"}', values: _x20 61x10}
      - {series: 'pontoon_backup_log_lag_seconds{job="pontoon-b", instance="1"}', values: 60x30}
      - {series: 'pontoon_task_due{job="pontoon-a", task="backup", instance="1"}', values: 1x120}
      - {series: 'pontoon_task_due{job="pontoon-b", task="backup", instance="1"}', values: 1x120}
      - {series: 'pontoon_task_due{job="pontoon-b", task="backup", instance="2"}', values: 0x120}
    promql_expr_test:
      - expr: *firing
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="PontoonBackupFails", severity="warning", job="pontoon-again"}', value: 1}
          - {labels: '{alertname="PontoonBackupLogLags", severity="warning", job="pontoon-a"}', value: 1}
      - expr: *firing
        eval_time: 119m
        exp_samples: []
      - expr: *firing
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="PontoonBackupOverdue", severity="critical", job="pontoon-a"}', value: 1}

  - name: a syslog server that is down is one alert
    interval: 1m
    input_series:
      - {series: 'pontoon_audit_failing{job="pontoon-syslog", instance="1"}', values: 1x20}
      - {series: 'pontoon_audit_lag_seconds{job="pontoon-syslog", instance="1"}', values: 0+60x20}
      - {series: 'pontoon_audit_failing{job="pontoon-disk", instance="1"}', values: 1x20}
      - {series: 'pontoon_audit_lag_seconds{job="pontoon-disk", instance="1"}', values: 60x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="PontoonAuditLags", severity="warning", job="pontoon-syslog"}', value: 1}
          - {labels: '{alertname="PontoonAuditFails", severity="warning", job="pontoon-disk"}', value: 1}

  - name: an upstream that goes on failing, and one that has failed once
    interval: 1m
    input_series:
      - {series: 'pontoon_proxy_failures_total{job="pontoon-bad"}', values: 0+1x20}
      - {series: 'pontoon_proxy_failures_total{job="pontoon-well"}', values: 0 1x19}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PontoonUpstreamFails", severity="warning", job="pontoon-bad"}', value: 1}

  - name: scanners, gates and signatures, across a change of leader
    interval: 1m
    input_series:
      - {series: 'pontoon_scanner_up{job="pontoon-bad", instance="1", scanner="trivy"}', values: 0x7 stale}
      - {series: 'pontoon_scanner_up{job="pontoon-bad", instance="2", scanner="trivy"}', values: _x8 0x7}
      - {series: 'pontoon_scanner_up{job="pontoon-well", scanner="trivy"}', values: 0x9 1x5}
      - {series: 'pontoon_verdict_old_databases{job="pontoon-bad", instance="1"}', values: 1x7 stale}
      - {series: 'pontoon_verdict_old_databases{job="pontoon-bad", instance="2"}', values: _x8 1x7}
      - {series: 'pontoon_verdict_old_databases{job="pontoon-well"}', values: 1x9 0x5}
      - {series: 'pontoon_verdict_unwatched_gates{job="pontoon-bad", instance="1"}', values: 1x7 stale}
      - {series: 'pontoon_verdict_unwatched_gates{job="pontoon-bad", instance="2"}', values: _x8 1x7}
      - {series: 'pontoon_verdict_unwatched_gates{job="pontoon-well"}', values: 1x9 0x5}
      - {series: 'pontoon_verdict_failing_tags{job="pontoon-bad", instance="1", kind="require"}', values: 1x7 stale}
      - {series: 'pontoon_verdict_failing_tags{job="pontoon-bad", instance="2", kind="require"}', values: _x8 1x7}
      - {series: 'pontoon_verdict_failing_tags{job="pontoon-well", kind="require"}', values: 1x9 0x5}
      - {series: 'pontoon_verdict_failing_tags{job="pontoon-bad", instance="1", kind="gate"}', values: 1x7 stale}
      - {series: 'pontoon_verdict_failing_tags{job="pontoon-bad", instance="2", kind="gate"}', values: _x8 1x7}
      - {series: 'pontoon_verdict_failing_tags{job="pontoon-well", kind="gate"}', values: 1x9 0x5}
      - {series: 'pontoon_examinations_failing{job="pontoon-bad", instance="1"}', values: 1x7 stale}
      - {series: 'pontoon_examinations_failing{job="pontoon-bad", instance="2"}', values: _x8 1x7}
      - {series: 'pontoon_examinations_failing{job="pontoon-well"}', values: 1x9 0x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PontoonScannerDown", severity="warning", job="pontoon-bad", scanner="trivy"}', value: 1}
          - {labels: '{alertname="PontoonScannerDatabaseOld", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonGateWithoutScanner", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonUnsignedImages", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonVulnerableImages", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonSignaturesUnreadable", severity="warning", job="pontoon-bad"}', value: 1}

  - name: failed scans, unreadable VEX documents and a degraded scanner, across a change of leader
    interval: 1m
    input_series:
      - {series: 'pontoon_scanner_degraded{job="pontoon-bad", instance="1", scanner="trivy"}', values: 1x7 stale}
      - {series: 'pontoon_scanner_degraded{job="pontoon-bad", instance="2", scanner="trivy"}', values: _x8 1x7}
      - {series: 'pontoon_scanner_degraded{job="pontoon-well", scanner="trivy"}', values: 1x9 0x5}
      - {series: 'pontoon_scan_failing_images{job="pontoon-bad", instance="1", scanner="trivy"}', values: 1x7 stale}
      - {series: 'pontoon_scan_failing_images{job="pontoon-bad", instance="2", scanner="trivy"}', values: _x8 1x7}
      - {series: 'pontoon_scan_failing_images{job="pontoon-well", scanner="trivy"}', values: 1x9 0x5}
      - {series: 'pontoon_scan_unreadable_vex_images{job="pontoon-bad", instance="1", scanner="trivy"}', values: 1x7 stale}
      - {series: 'pontoon_scan_unreadable_vex_images{job="pontoon-bad", instance="2", scanner="trivy"}', values: _x8 1x7}
      - {series: 'pontoon_scan_unreadable_vex_images{job="pontoon-well", scanner="trivy"}', values: 1x9 0x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PontoonScannerDegraded", severity="warning", job="pontoon-bad", scanner="trivy"}', value: 1}
          - {labels: '{alertname="PontoonScansFail", severity="warning", job="pontoon-bad", scanner="trivy"}', value: 1}
          - {labels: '{alertname="PontoonVEXUnreadable", severity="warning", job="pontoon-bad", scanner="trivy"}', value: 1}

  - name: over a tenth of the images unscanned
    interval: 1m
    input_series:
      - {series: 'pontoon_verdict_platforms{job="pontoon-above", scan="scanned"}', values: 89x360}
      - {series: 'pontoon_verdict_platforms{job="pontoon-above", scan="unscanned"}', values: 11x360}
      - {series: 'pontoon_verdict_platforms{job="pontoon-at", scan="unscannable"}', values: 90x360}
      - {series: 'pontoon_verdict_platforms{job="pontoon-at", scan="unscanned"}', values: 10x360}
      - {series: 'pontoon_verdict_platforms{job="pontoon-empty", scan="unscanned"}', values: 0x360}
    promql_expr_test:
      - expr: *firing
        eval_time: 6h
        exp_samples:
          - {labels: '{alertname="PontoonImagesUnscanned", severity="warning", job="pontoon-above"}', value: 1}

  - name: mirrors that are behind, halted or fail, across a change of leader
    interval: 1m
    input_series:
      - {series: 'pontoon_mirror_lag_seconds{job="pontoon-bad", instance="1"}', values: 61x7 0x7}
      - {series: 'pontoon_mirror_lag_seconds{job="pontoon-bad", instance="2"}', values: 0x7 61x7}
      - {series: 'pontoon_mirror_lag_seconds{job="pontoon-well", instance="1"}', values: 60x15}
      - {series: 'pontoon_mirror_halted{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_mirror_halted{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_mirror_failed_tags{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_mirror_failed_tags{job="pontoon-well"}', values: 1x9 0x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PontoonMirrorLags", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonMirrorHalted", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonMirrorFailsOnTags", severity="warning", job="pontoon-bad"}', value: 1}

  - name: a webhook over a minute behind, across a change of leader
    interval: 1m
    input_series:
      - {series: 'pontoon_webhook_lag_seconds{job="pontoon-above", instance="1"}', values: 61x4 0x5}
      - {series: 'pontoon_webhook_lag_seconds{job="pontoon-above", instance="2"}', values: 0x4 61x5}
      - {series: 'pontoon_webhook_lag_seconds{job="pontoon-below", instance="1"}', values: 60x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="PontoonWebhookLags", severity="warning", job="pontoon-above"}', value: 1}

  - name: counters that rise, and not what they counted long ago
    interval: 1m
    input_series:
      - {series: 'pontoon_log_dropped_total{job="pontoon-bad"}', values: 0+1x5}
      - {series: 'pontoon_log_dropped_total{job="pontoon-well"}', values: 5x5}
      - {series: 'pontoon_quota_refusals_total{job="pontoon-bad"}', values: 0+1x5}
      - {series: 'pontoon_quota_refusals_total{job="pontoon-well"}', values: 5x5}
      - {series: 'pontoon_blobs_lost_total{job="pontoon-bad"}', values: 0+1x5}
      - {series: 'pontoon_blobs_lost_total{job="pontoon-well"}', values: 5x5}
      - {series: 'pontoon_logins_total{job="pontoon-bad", result="braked"}', values: 0+1x5}
      - {series: 'pontoon_logins_total{job="pontoon-well", result="braked"}', values: 5x5}
      - {series: 'pontoon_audit_lost_total{job="pontoon-bad"}', values: 0+1x5}
      - {series: 'pontoon_audit_lost_total{job="pontoon-well"}', values: 5x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="PontoonLogDropped", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonQuotaRefuses", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonLayerLost", severity="critical", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonLoginsBraked", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonAuditLost", severity="critical", job="pontoon-bad"}', value: 1}

  - name: unusual pulls for an hour, and detection that is behind
    interval: 1m
    input_series:
      - {series: 'pontoon_anomaly_last_alert_timestamp_seconds{job="pontoon-bad", rule="decoy"}', values: 60x70}
      - {series: 'pontoon_anomaly_last_alert_timestamp_seconds{job="pontoon-bad", rule="gap"}', values: 0x70}
      - {series: 'pontoon_anomaly_behind{job="pontoon-bad"}', values: 1x20 0x50}
      - {series: 'pontoon_anomaly_behind{job="pontoon-well"}', values: 0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PontoonUnusualPulls", severity="warning", job="pontoon-bad", rule="decoy"}', value: 1}
          - {labels: '{alertname="PontoonPullsNotChecked", severity="warning", job="pontoon-bad"}', value: 1}
      - expr: *firing
        eval_time: 65m
        exp_samples: []

  - name: damaged layers, and an overdue scrub unless it is off
    interval: 1m
    input_series:
      - {series: 'pontoon_scrub_damaged_layers{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_scrub_damaged_layers{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_scrub_interval_seconds{job="pontoon-bad"}', values: 1000x15}
      - {series: 'pontoon_scrub_interval_seconds{job="pontoon-well"}', values: 1000x15}
      - {series: 'pontoon_scrub_interval_seconds{job="pontoon-off"}', values: 0x15}
      - {series: 'pontoon_scrub_oldest_check_age_seconds{job="pontoon-bad"}', values: 1600x15}
      - {series: 'pontoon_scrub_oldest_check_age_seconds{job="pontoon-well"}', values: 1400x15}
      - {series: 'pontoon_scrub_oldest_check_age_seconds{job="pontoon-off"}', values: 9000x15}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PontoonLayersDamaged", severity="critical", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonScrubOverdue", severity="warning", job="pontoon-bad"}', value: 1}

  - name: states that last, and not the bucket of backups
    interval: 1m
    input_series:
      - {series: 'pontoon_disk_level{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_disk_level{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_storage_breaker_open{job="pontoon-bad", driver="s3"}', values: 1x15}
      - {series: 'pontoon_storage_breaker_open{job="pontoon-well", driver="s3"}', values: 0x15}
      - {series: 'pontoon_storage_refusing{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_storage_refusing{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_storage_other{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_storage_other{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_adopted_unreadable_stores{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_adopted_unreadable_stores{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_adopted_stuck_stores{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_adopted_stuck_stores{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_adopted_lost_layers{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_adopted_lost_layers{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_retention_waiting{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_retention_waiting{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_ldap_recheck_failing{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_ldap_recheck_failing{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_issuer_keys_failing{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_issuer_keys_failing{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_webhook_halted{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_webhook_halted{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_webhook_set_aside{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_webhook_set_aside{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_jira_failing{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_jira_failing{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_remotes_locked{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_remotes_locked{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_restore_paused{job="pontoon-bad"}', values: 1x15}
      - {series: 'pontoon_restore_paused{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_ldap_servers_failing{job="pontoon-bad"}', values: 0x15}
      - {series: 'pontoon_ldap_servers_failing{job="pontoon-well"}', values: 0x15}
      - {series: 'pontoon_storage_breaker_open{job="pontoon-well", driver="backup"}', values: 1x15}
    promql_expr_test:
      - expr: *firing
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PontoonDiskFull", severity="critical", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonStoreDown", severity="critical", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonStoreRefuses", severity="critical", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonWrongStore", severity="critical", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonOldStoreUnreadable", severity="critical", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonOldStoreStuck", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonAdoptedLayersLost", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonRetentionWaits", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonLDAPFails", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonIssuerFails", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonWebhookHalted", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonEventsSetAside", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonJiraFails", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonRemoteLocked", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonPausedSinceRestore", severity="warning", job="pontoon-bad"}', value: 1}

  - name: tasks that are six hours late
    interval: 1m
    input_series:
      - {series: 'pontoon_task_due{job="pontoon-bad", task="gc"}', values: 1x360}
      - {series: 'pontoon_task_due{job="pontoon-well", task="gc"}', values: 0x360}
      - {series: 'pontoon_task_due{job="pontoon-bad", task="retention"}', values: 1x360}
      - {series: 'pontoon_task_due{job="pontoon-well", task="retention"}', values: 0x360}
    promql_expr_test:
      - expr: *firing
        eval_time: 359m
        exp_samples: []
      - expr: *firing
        eval_time: 6h
        exp_samples:
          - {labels: '{alertname="PontoonCollectionOverdue", severity="warning", job="pontoon-bad"}', value: 1}
          - {labels: '{alertname="PontoonRetentionOverdue", severity="warning", job="pontoon-bad"}', value: 1}

  - name: a replica that is behind, fails, holds a deletion, or is not filled
    interval: 1m
    input_series:
      - {series: 'pontoon_replica_complete_timestamp_seconds{job="pontoon-behind"}', values: 60x360}
      - {series: 'pontoon_replica_complete_timestamp_seconds{job="pontoon-empty"}', values: 0x360}
      - {series: 'pontoon_replica_complete_timestamp_seconds{job="pontoon-well", instance="a"}', values: 1+60x360}
      - {series: 'pontoon_replica_complete_timestamp_seconds{job="pontoon-well", instance="b"}', values: 0x360}
      - {series: 'pontoon_replica_problems{job="pontoon-fails"}', values: 1x30 0x330}
      - {series: 'pontoon_replica_problems{job="pontoon-well"}', values: 1x14 0x345}
      - {series: 'pontoon_replica_held_deletions{job="pontoon-held"}', values: 0x15 11x15 0x330}
      - {series: 'pontoon_replica_held_deletions{job="pontoon-well"}', values: 0x360}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="PontoonReplicaFails", severity="warning", job="pontoon-fails"}', value: 1}
      - expr: *firing
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="PontoonReplicaBehind", severity="warning", job="pontoon-behind"}', value: 1}
          - {labels: '{alertname="PontoonReplicaFails", severity="warning", job="pontoon-fails"}', value: 1}
          - {labels: '{alertname="PontoonReplicaDeletionHeld", severity="warning", job="pontoon-held"}', value: 1}
      - expr: *firing
        eval_time: 359m
        exp_samples:
          - {labels: '{alertname="PontoonReplicaBehind", severity="warning", job="pontoon-behind"}', value: 1}
      - expr: *firing
        eval_time: 6h
        exp_samples:
          - {labels: '{alertname="PontoonReplicaBehind", severity="warning", job="pontoon-behind"}', value: 1}
          - {labels: '{alertname="PontoonReplicaIncomplete", severity="warning", job="pontoon-empty"}', value: 1}

  - name: a standby that is behind or fails
    interval: 1m
    input_series:
      - {series: 'pontoon_standby_lag_seconds{job="pontoon-behind"}', values: 1+60x20}
      - {series: 'pontoon_standby_lag_seconds{job="pontoon-well"}', values: 30x20}
      - {series: 'pontoon_standby_problems{job="pontoon-fails"}', values: 1x20}
      - {series: 'pontoon_standby_problems{job="pontoon-well"}', values: 1x10 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="PontoonStandbyBehind", severity="warning", job="pontoon-behind"}', value: 1}
          - {labels: '{alertname="PontoonStandbyFails", severity="warning", job="pontoon-fails"}', value: 1}

  - name: a cluster that disappears from service discovery, but not one whose nodes are replaced
    interval: 1m
    input_series:
      - {series: 'up{job="pontoon-gone", instance="1"}', values: 1x5 stale}
      - {series: 'up{job="pontoon-moved", instance="1"}', values: 1x5 stale}
      - {series: 'up{job="pontoon-moved", instance="2"}', values: _x7 1x30}
      - {series: 'up{job="pontoon-well", instance="1"}', values: 1x30}
      - {series: 'up{job="database", instance="1"}', values: 1x5 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples: &vanished
          - {labels: '{alertname="PontoonAllNodesDown", severity="critical", job="pontoon-gone"}', value: 1}
      - expr: *firing
        eval_time: 30m
        exp_samples: *vanished

  - name: one alert for a failing job, also when the leader changes, and none for a brief failure
    interval: 1m
    input_series:
      - {series: 'pontoon_job_problems{job="pontoon", instance="1", name="backup", member="a"}', values: 1x2 stale}
      - {series: 'pontoon_job_problems{job="pontoon", instance="1", name="backup", member="b"}', values: _x3 2x10}
      - {series: 'pontoon_job_problems{job="pontoon", instance="2", name="backup", member="b"}', values: _x3 2x10}
      - {series: 'pontoon_job_problems{job="pontoon", instance="1", name="store", member="a"}', values: 1x4 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="PontoonJobFails", severity="warning", job="pontoon", name="backup"}', value: 1}

  - name: a lifecycle rule that deletes layers
    interval: 1m
    input_series:
      - {series: 'registry_gc_bucket_findings_grave{job="pontoon", instance="1"}', values: 1x6}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="PontoonBucketLosesData", severity="warning", job="pontoon"}', value: 1}

  - name: an unusable regional store, and single copies except during the first fill
    interval: 1m
    input_series:
      - {series: 'pontoon_region_store_usable{job="pontoon", instance="1", store="ap"}', values: 0x6 1x30}
      - {series: 'pontoon_region_store_usable{job="pontoon", instance="2", store="ap"}', values: 1x36}
      - {series: 'pontoon_region_single_copy_layers{job="pontoon", instance="1"}', values: 4x36}
      - {series: 'pontoon_region_two_copies{job="pontoon", instance="1"}', values: 1x36}
      - {series: 'pontoon_region_single_copy_layers{job="pontoon-filling", instance="1"}', values: 4x36}
      - {series: 'pontoon_region_two_copies{job="pontoon-filling", instance="1"}', values: 0x36}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="PontoonRegionStoreUnusable", severity="warning", job="pontoon", store="ap"}', value: 1}
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="PontoonLayersInOneRegion", severity="warning", job="pontoon"}', value: 1}

  - name: a job of another name is no silent success
    interval: 1m
    input_series:
      - {series: 'up{job="registry"}', values: 1x5}
    alert_rule_test:
      - alertname: PontoonAllNodesDown
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Prometheus cannot scrape any Pontoon node.
              description: Prometheus cannot scrape any node of a cluster, has lost all its targets within the last day, or has no job whose name starts with pontoon.
              runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/monitoring.md#scrape-the-nodes
