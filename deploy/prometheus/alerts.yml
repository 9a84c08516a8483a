# Alerts for Prometheus; docs/admin/monitoring.md says how to load them. Each cluster is one job whose name begins with "pontoon".
# A new alert needs a case in alerts_test.yml and a cause in chaos/soak/alerts_test.go. Then run `make reference`.
groups:
  - name: pontoon-nodes
    rules:
      - alert: PontoonNodeDown
        expr: up{job=~"pontoon.*"} == 0 and on (job) up{job=~"pontoon.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: "Prometheus cannot scrape a node, while other nodes are up."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/replace.md
      # The last line finds a cluster that has disappeared from service discovery while others remain.
      - alert: PontoonAllNodesDown
        expr: |
          max by (job) (up{job=~"pontoon.*"}) == 0 or absent(up{job=~"pontoon.*"})
          or (max by (job) (max_over_time(up{job=~"pontoon.*"}[24h])) unless on (job) up{job=~"pontoon.*"} and on () up{job=~"pontoon.*"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape any Pontoon node."
          description: "Prometheus cannot scrape any node of a cluster, has lost all its targets within the last day, or has no job whose name starts with pontoon."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/monitoring.md#scrape-the-nodes
      # Uses the leader's value, because a partitioned node sees only itself. A single-node registry is excluded.
      - alert: PontoonNoFailureTolerance
        expr: |
          max by (job) (pontoon_failure_tolerance{job=~"pontoon.*"} and pontoon_raft_leader{job=~"pontoon.*"} == 1) < 1
          and (max by (job) (pontoon_raft_voters{job=~"pontoon.*"}) > 1 or count by (job) (up{job=~"pontoon.*"}) > 1)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes stop if one more node fails."
          description: "The cluster loses its quorum if one more voter fails. This does not apply to a single-node installation."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/replace.md
      - alert: PontoonNoLeader
        expr: max by (job) (pontoon_raft_leader_known{job=~"pontoon.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has no leader, so pushes and pulls by tag fail."
          description: "No node knows of a leader."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/quorum.md
      - alert: PontoonLeaderUnstable
        expr: sum by (job) (increase(pontoon_elections_won_total{job=~"pontoon.*", cause=~"silence|late"}[30m])) >= 3
        labels: {severity: warning}
        annotations:
          summary: "The leader changed unexpectedly at least three times in 30 minutes."
          description: "At least three elections in 30 minutes were caused by an unresponsive or slow leader."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/failures.md#the-leader-changes-often
      - alert: PontoonLogDropped
        expr: sum without (level) (increase(pontoon_log_dropped_total{job=~"pontoon.*"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping log lines."
          description: "A node dropped log lines in the last 10 minutes because its log output was blocked."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/failures.md#log-output-is-blocked

  - name: pontoon-requests
    rules:
      - alert: PontoonServerErrors
        expr: |
          sum by (job) (rate(registry_http_requests_total{job=~"pontoon.*", handler!="health", code=~"5.."}[5m]))
          / sum by (job) (rate(registry_http_requests_total{job=~"pontoon.*", handler!="health"}[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of requests fail with a 5xx status."
          description: "More than 1% of requests fail with a 5xx status, excluding health checks."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/troubleshooting.md#symptoms
      - alert: PontoonSlowPulls
        expr: |
          max by (job) (
            histogram_quantile(0.95, sum by (job, what, le) (rate(pontoon_pull_latency_seconds_bucket{job=~"pontoon.*"}[5m])))
          ) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 95th percentile of pull latency is {{ $value | humanizeDuration }}."
          description: "More than 5% of manifest pulls, or of layer pulls, wait over 500 ms for the response to start."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/monitoring.md#pulls-are-slow

  - name: pontoon-storage
    rules:
      - alert: PontoonDiskFilling
        expr: 1 - pontoon_disk_free_bytes{job=~"pontoon.*"} / pontoon_disk_size_bytes{job=~"pontoon.*"} > 0.75
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          description: "The data disk of a node is more than 75% full."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/disk.md
      - alert: PontoonDiskFilling
        expr: 1 - pontoon_disk_free_bytes{job=~"pontoon.*"} / pontoon_disk_size_bytes{job=~"pontoon.*"} > 0.85
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          description: "The data disk of a node is more than 85% full."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/disk.md
      - alert: PontoonDiskFull
        expr: pontoon_disk_level{job=~"pontoon.*"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not ready because its data disk is full."
          description: "The data disk of a node has less free space than cluster.disk.minfree."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/failures.md#the-disk-is-full
      # The trash (held_bytes) is excluded, because it stays within its limit by evicting the oldest entries.
      - alert: PontoonQuotaFilling
        expr: |
          max by (job, project, resource) (
            pontoon_quota_usage{job=~"pontoon.*", resource!="held_bytes"} / pontoon_quota_limit{job=~"pontoon.*"}
          ) > 0.75
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Project {{ $labels.project }} is at {{ $value | humanizePercentage }} of its quota ({{ $labels.resource }})."
          description: "A project uses more than 75% of its storage or tag quota."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/quotas.md#free-space-in-a-full-project
      - alert: PontoonQuotaFilling
        expr: |
          max by (job, project, resource) (
            pontoon_quota_usage{job=~"pontoon.*", resource!="held_bytes"} / pontoon_quota_limit{job=~"pontoon.*"}
          ) > 0.85
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Project {{ $labels.project }} is at {{ $value | humanizePercentage }} of its quota ({{ $labels.resource }})."
          description: "A project uses more than 85% of its storage or tag quota."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/quotas.md#free-space-in-a-full-project
      - alert: PontoonQuotaRefuses
        expr: sum by (job) (increase(pontoon_quota_refusals_total{job=~"pontoon.*"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A push exceeded a quota and was rejected. See the audit log for details."
          description: "A quota rejected a push in the last hour."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/quotas.md#free-space-in-a-full-project
      - alert: PontoonStoreDown
        expr: sum by (job) (pontoon_storage_breaker_open{job=~"pontoon.*", driver!="backup"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The object store is unreachable from {{ $value }} node(s)."
          description: "The object store does not respond to at least one node."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#storage-is-slow-or-down
      - alert: PontoonStoreRefuses
        expr: sum by (job) (pontoon_storage_refusing{job=~"pontoon.*"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The object store rejects requests from {{ $value }} node(s)."
          description: "The object store responds, but rejects reads or writes of layers."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#storage-rejects-requests-or-is-the-wrong-one
      - alert: PontoonOldStoreUnreadable
        expr: count by (job) (pontoon_adopted_unreadable_stores{job=~"pontoon.*"} > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} node(s) cannot read an imported store, so pulls of its layers fail there."
          description: "A node cannot read a store that was imported in place and still serves layers."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#problems-with-imported-storage
      - alert: PontoonOldStoreStuck
        expr: max by (job) (pontoon_adopted_stuck_stores{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Layers in an imported store cannot be verified or migrated."
          description: "Verification or migration of layers that were imported in place is failing."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#problems-with-imported-storage
      - alert: PontoonAdoptedLayersLost
        expr: max by (job) (pontoon_adopted_lost_layers{job=~"pontoon.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} layer(s) in imported stores are missing or corrupt."
          description: "Layers that were imported in place are missing or corrupt."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#problems-with-imported-storage
      - alert: PontoonWrongStore
        expr: sum by (job) (pontoon_storage_other{job=~"pontoon.*"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} node(s) are configured with the wrong object store."
          description: "A node uses a different bucket or directory than the one that holds the cluster's layers."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#storage-rejects-requests-or-is-the-wrong-one
      - alert: PontoonLayerLost
        expr: sum by (job) (increase(pontoon_blobs_lost_total{job=~"pontoon.*"}[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A layer is missing or damaged in the object store. See the log for its digest."
          description: "A layer was found to be missing or damaged in the last hour."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#a-layer-is-lost
      - alert: PontoonLayersDamaged
        expr: max by (job) (pontoon_scrub_damaged_layers{job=~"pontoon.*"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} layer(s) are damaged. `pontoon storage status` lists the affected tags."
          description: "The scrub has found damaged layers that it could not repair."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/scrub.md#damaged-layers
      - alert: PontoonScrubOverdue
        expr: >-
          max by (job) (pontoon_scrub_oldest_check_age_seconds{job=~"pontoon.*"}
          > 1.5 * (pontoon_scrub_interval_seconds{job=~"pontoon.*"} > 0))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Some layers have not been verified for {{ $value | humanizeDuration }}."
          description: "The oldest check of a layer is older than 1.5 times scrub.interval."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/scrub.md#troubleshooting

  - name: pontoon-tasks
    rules:
      - alert: PontoonJobFails
        expr: max by (job, name) (pontoon_job_problems{job=~"pontoon.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The background job {{ $labels.name }} has a problem: run `pontoon status`."
          description: "A background job fails, or is overdue and makes no progress."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/health.md#fix-a-failing-job
      - alert: PontoonBucketLosesData
        expr: max by (job) (registry_gc_bucket_findings_grave{job=~"pontoon.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A setting of the bucket can destroy data: run `pontoon gc status`."
          description: "A lifecycle rule or another setting of the primary bucket can destroy layers, uploads or backups."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/health.md#check-data-protection
      # A failed step is retried within 10 minutes. A single failure leaves the window before the alert fires.
      - alert: PontoonBackupFails
        expr: sum by (job) (increase(pontoon_backup_errors_total{job=~"pontoon.*", step!="log"}[15m])) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "Backups cannot be created, or old backups cannot be deleted."
          description: "Creating or deleting backups fails repeatedly."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/backup.md#troubleshoot-backups
      - alert: PontoonBackupLogLags
        expr: max by (job) (pontoon_backup_log_lag_seconds{job=~"pontoon.*"}) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The writes of the last {{ $value | humanizeDuration }} are not backed up."
          description: "The archived Raft log is more than a minute behind."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/backup.md#troubleshoot-backups
      - alert: PontoonBackupOverdue
        expr: min by (job) (pontoon_task_due{job=~"pontoon.*", task="backup"}) == 1
        for: 2h
        labels: {severity: critical}
        annotations:
          summary: "The scheduled backup is more than two hours late."
          description: "A scheduled backup is due and has not completed."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/backup.md#troubleshoot-backups
      # The timestamp is 0 while the replica is being filled.
      - alert: PontoonReplicaBehind
        expr: time() - (max by (job) (pontoon_replica_complete_timestamp_seconds{job=~"pontoon.*"}) > 0) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The replica lacks the changes of the last {{ $value | humanizeDuration }}."
          description: "The replica is more than 15 minutes behind."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/replica.md#troubleshoot-the-replica
      - alert: PontoonReplicaIncomplete
        expr: max by (job) (pontoon_replica_complete_timestamp_seconds{job=~"pontoon.*"}) == 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "The replica has not been complete for six hours."
          description: "The replica is still being filled, or cannot be used."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/replica.md#troubleshoot-the-replica
      - alert: PontoonReplicaFails
        expr: max by (job) (pontoon_replica_problems{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Copying to the replica or cleaning it up fails."
          description: "A node has reported a problem with the replica for 15 minutes."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/replica.md#troubleshoot-the-replica
      - alert: PontoonReplicaDeletionHeld
        expr: max by (job) (pontoon_replica_held_deletions{job=~"pontoon.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The deletion of {{ $value }} layers from the replica waits for approval."
          description: "An unusually large share of the replica's layers has expired."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/replica.md#approve-a-large-deletion
      - alert: PontoonRegionStoreUnusable
        expr: min by (job, store) (pontoon_region_store_usable{job=~"pontoon.*"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node cannot use the store of region {{ $labels.store }}."
          description: "A regional store is unreachable, emptied, declared lost, or missing from a node's settings."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/regional-stores.md#troubleshoot-regional-stores
      - alert: PontoonLayersInOneRegion
        expr: min by (job) (pontoon_region_single_copy_layers{job=~"pontoon.*"} and pontoon_region_two_copies{job=~"pontoon.*"} == 1) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "At least {{ $value }} layers have no copy in a second region."
          description: "For 30 minutes, the loss of one region would have lost layers."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/regional-stores.md#troubleshoot-regional-stores
      - alert: PontoonStandbyBehind
        expr: pontoon_standby_lag_seconds{job=~"pontoon.*"} > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The standby node {{ $labels.instance }} is {{ $value | humanizeDuration }} behind the primary site."
          description: "A standby node is more than five minutes behind. It stops serving at standby.maxage."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/standby.md#troubleshoot-a-standby
      - alert: PontoonStandbyFails
        expr: pontoon_standby_problems{job=~"pontoon.*"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The standby node {{ $labels.instance }} has a problem."
          description: "A standby node does not serve pulls, cannot follow the replica, or lacks the cluster secret."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/standby.md#troubleshoot-a-standby
      - alert: PontoonCollectionOverdue
        expr: min by (job) (pontoon_task_due{job=~"pontoon.*", task="gc"}) == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "Garbage collection is more than six hours late."
          description: "Scheduled garbage collection is due and has not completed."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/space.md
      - alert: PontoonRetentionOverdue
        expr: min by (job) (pontoon_task_due{job=~"pontoon.*", task="retention"}) == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "The scheduled retention run is more than six hours late. See the leader's log."
          description: "A scheduled retention run is due and has not completed."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/retention.md#approve-a-large-deletion
      - alert: PontoonRetentionWaits
        expr: max by (job) (pontoon_retention_waiting{job=~"pontoon.*"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A retention plan is waiting for approval."
          description: "Scheduled retention is paused until someone approves its plan."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/retention.md#approve-a-large-deletion

  - name: pontoon-access
    rules:
      - alert: PontoonFailedLogins
        expr: max by (job) (pontoon_logins_failed_in_a_row{job=~"pontoon.*"}) >= 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} consecutive logins failed for one user name. See the audit log for the name."
          description: "At least five consecutive logins for one user name failed on one node."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/user/push-denied.md#401-unauthorized
      - alert: PontoonLoginsBraked
        expr: sum by (job) (increase(pontoon_logins_total{job=~"pontoon.*", result="braked"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Logins are being throttled after too many wrong passwords."
          description: "Login throttling rejected a login in the last 10 minutes."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/rate-limits.md#login-throttling
      - alert: PontoonLDAPFails
        expr: max by (job) (pontoon_ldap_servers_failing{job=~"pontoon.*"} + pontoon_ldap_recheck_failing{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "An LDAP server is failing, or accounts cannot be rechecked."
          description: "The last request to an LDAP server, or the last recheck of accounts, failed."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/auth/ldap.md#directory-outages
      - alert: PontoonIssuerFails
        expr: max by (job, issuer) (pontoon_issuer_keys_failing{job=~"pontoon.*"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The signing keys of issuer {{ $labels.issuer }} cannot be fetched or read."
          description: "The last attempt to fetch or read the signing keys of a token issuer failed."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/configuration.md#oidc-issuers
      - alert: PontoonRobotSecretExpires
        expr: min by (job) (pontoon_robot_secret_expiry_seconds{job=~"pontoon.*"}) < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A robot secret or Harbor CLI secret expires in {{ $value | humanizeDuration }}."
          description: "A robot secret, or a used CLI secret from Harbor, expires in less than 7 days. `pontoon status` names it."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/robot-accounts.md#rotate-or-revoke-a-secret
      - alert: PontoonPublicCertificateExpires
        expr: min by (job) (pontoon_public_certificate_expiry_seconds{job=~"pontoon.*"}) < 7 * 86400
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The registry's TLS certificate expires in {{ $value | humanizeDuration }}."
          description: "A certificate that is presented to clients expires in less than 7 days."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/certificates.md
      - alert: PontoonNodeCertificateExpires
        expr: pontoon_cluster_certificate_expiry_seconds{job=~"pontoon.*"} < 7 * 86400
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The cluster certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: "A certificate for connections between nodes expires in less than 7 days."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/certificates.md

  - name: pontoon-feeds
    rules:
      - alert: PontoonAuditLags
        expr: max by (job) (pontoon_audit_lag_seconds{job=~"pontoon.*"}) > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Forwarding of the audit log is {{ $value | humanizeDuration }} behind."
          description: "Syslog or standard output is more than a minute behind the audit log."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/audit-log.md#forward-to-syslog-or-a-siem
      # The alert above covers an unavailable syslog server.
      - alert: PontoonAuditFails
        expr: count by (job) (pontoon_audit_failing{job=~"pontoon.*"} == 1 unless pontoon_audit_lag_seconds{job=~"pontoon.*"} > 60)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} node(s) cannot write or back up their audit log."
          description: "A node cannot write its audit log, or cannot copy it to the backups."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/audit-log.md#storage-and-retention
      - alert: PontoonAuditLost
        expr: increase(pontoon_audit_lost_total{job=~"pontoon.*"}[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost audit records."
          description: "A node lost audit records in the last hour."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/audit-log.md#storage-and-retention
      - alert: PontoonUnusualPulls
        expr: time() - max by (job, rule) (pontoon_anomaly_last_alert_timestamp_seconds{job=~"pontoon.*"} > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "The anomaly rule {{ $labels.rule }} has raised an alert."
          description: "Unusual pulls, or a gap in the audit log, were reported in the last hour."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/pull-alerts.md#respond-to-an-alert
      - alert: PontoonPullsNotChecked
        expr: max by (job) (pontoon_anomaly_behind{job=~"pontoon.*"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Recent pulls have not been checked for anomalies."
          description: "anomaly.enabled is set, but the leader has not evaluated the recent pulls."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/pull-alerts.md#troubleshooting
      - alert: PontoonUpstreamFails
        expr: increase(pontoon_proxy_failures_total{job=~"pontoon.*"}[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Requests from {{ $labels.instance }} to the upstream of a pull-through cache are failing."
          description: "The upstream of a pull-through cache is down, limits the request rate, rejects the credentials or sends corrupt content."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/pull-through-cache.md#troubleshooting
      - alert: PontoonMirrorLags
        expr: max by (job) (pontoon_mirror_lag_seconds{job=~"pontoon.*"}) > 60
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Replication is {{ $value | humanizeDuration }} behind."
          description: "A replication rule is more than a minute behind."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/mirror.md
      - alert: PontoonMirrorHalted
        expr: max by (job) (pontoon_mirror_halted{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replication rule(s) have stopped."
          description: "The creator of a replication rule has lost the required permissions, or the rule is paused after a restore."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/mirror.md
      - alert: PontoonMirrorFailsOnTags
        expr: max by (job) (pontoon_mirror_failed_tags{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} tag(s) cannot be replicated."
          description: "A replication rule fails on some tags and continues without them."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/mirror.md
      - alert: PontoonWebhookLags
        expr: max by (job) (pontoon_webhook_lag_seconds{job=~"pontoon.*"}) > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Webhook delivery is {{ $value | humanizeDuration }} behind."
          description: "An event has waited more than a minute for delivery to a webhook."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/webhook.md
      - alert: PontoonWebhookHalted
        expr: max by (job) (pontoon_webhook_halted{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} webhook(s) have stopped."
          description: "The creator of a webhook has lost the required permissions, or the webhook is paused after a restore."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/webhook.md
      - alert: PontoonEventsSetAside
        expr: max by (job) (pontoon_webhook_set_aside{job=~"pontoon.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} webhook event(s) are dead-lettered."
          description: "A receiver rejected events, and they are dead-lettered."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/webhook.md
      - alert: PontoonJiraFails
        expr: max by (job) (pontoon_jira_failing{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Vulnerabilities do not get Jira issues."
          description: "Jira is unreachable, or rejects the login or the new issues."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/jira.md#troubleshooting
      - alert: PontoonScannerDown
        expr: max by (job, scanner) (1 - pontoon_scanner_up{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scanner {{ $labels.scanner }} is down, so new images pass vulnerability policies without its scan."
          description: "A vulnerability scanner does not respond."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonScannerDatabaseOld
        expr: max by (job) (pontoon_verdict_old_databases{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} scanner(s) have an outdated vulnerability database."
          description: "The vulnerability database of a scanner is older than its databaseage setting."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonScannerDegraded
        expr: max by (job, scanner) (pontoon_scanner_degraded{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scanner {{ $labels.scanner }} is outdated or has a problem with its database."
          description: "A scanner's version is too old, it cannot update its database, or the age of its database is unknown."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/vulnerability-scanning.md#alerts
      - alert: PontoonScansFail
        expr: max by (job, scanner) (pontoon_scan_failing_images{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scanner {{ $labels.scanner }} failed to scan {{ $value }} image(s)."
          description: "The last scan of an image failed."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/vulnerability-scanning.md#alerts
      - alert: PontoonVEXUnreadable
        expr: max by (job, scanner) (pontoon_scan_unreadable_vex_images{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} image(s) have a VEX document that cannot be read."
          description: "A VEX document that is attached to an image cannot be read."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/vulnerability-scanning.md#alerts
      - alert: PontoonGateWithoutScanner
        expr: max by (job) (pontoon_verdict_unwatched_gates{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} vulnerability policy rule(s) cover repositories that have no scanner."
          description: "A vulnerability policy applies to repositories that no scanner is configured for."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonImagesUnscanned
        expr: max by (job) (pontoon_verdict_platforms{job=~"pontoon.*", scan="unscanned"}) / max by (job) (sum by (job, instance) (pontoon_verdict_platforms{job=~"pontoon.*"})) > 0.1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of tagged images have not been scanned."
          description: "More than 10% of tagged images lack a scan, or their last scan failed."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonUnsignedImages
        expr: max by (job) (pontoon_verdict_failing_tags{job=~"pontoon.*", kind="require"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} tag(s) violate a signature policy."
          description: "A tag points to an image that lacks a required signature."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonVulnerableImages
        expr: max by (job) (pontoon_verdict_failing_tags{job=~"pontoon.*", kind="gate"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} tag(s) violate a vulnerability policy."
          description: "A tag points to an image with vulnerabilities that its policy does not allow."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonSignaturesUnreadable
        expr: max by (job) (pontoon_examinations_failing{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The signatures of {{ $value }} image(s) cannot be read."
          description: "Signatures cannot be read from the object store."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonRemoteLocked
        expr: max by (job) (pontoon_remotes_locked{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} remote registry password(s) cannot be decrypted and must be set again."
          description: "The password of a remote registry is encrypted with a cluster secret that a node does not have."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/remotes.md#passwords
      - alert: PontoonPausedSinceRestore
        expr: max by (job) (pontoon_restore_paused{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Replication, webhooks, scans, retention and cache eviction are paused: see `pontoon status`."
          description: "The cluster was restored from a backup or is outdated, and has not been resumed."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/backup.md#a-restored-cluster-is-paused
