# Alerts for Prometheus; docs/admin/monitoring.md says how to load them. Each cluster is one job whose name begins with "pontoon".
# A new alert needs a row in that page, a case in alerts_test.yml, and a cause in chaos/alerts_test.go.
groups:
  - name: pontoon-nodes
    rules:
      - alert: PontoonNodeDown
        expr: up{job=~"pontoon.*"} == 0 and on (job) up{job=~"pontoon.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/replace.md
      - alert: PontoonAllNodesDown
        expr: max by (job) (up{job=~"pontoon.*"}) == 0 or absent(up{job=~"pontoon.*"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node answers Prometheus, or it has no job for them."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/monitoring.md#scrape-the-nodes
      # The leader judges, because a node that is cut off sees only itself. A node that runs alone never had any tolerance.
      - alert: PontoonNoFailureTolerance
        expr: |
          max by (job) (pontoon_failure_tolerance{job=~"pontoon.*"} and pontoon_raft_leader{job=~"pontoon.*"} == 1) < 1
          and (max by (job) (pontoon_raft_voters{job=~"pontoon.*"}) > 1 or count by (job) (up{job=~"pontoon.*"}) > 1)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Writes stop if one more node fails."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/replace.md
      - alert: PontoonNoLeader
        expr: max by (job) (pontoon_raft_leader_known{job=~"pontoon.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node knows a leader, so pushes and pulls by tag fail."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/quorum.md
      - alert: PontoonLeaderUnstable
        expr: sum by (job) (increase(pontoon_elections_won_total{job=~"pontoon.*", cause=~"silence|late"}[30m])) >= 3
        labels: {severity: warning}
        annotations:
          summary: "The leader fell silent or was late three times or more in half an hour."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/failures.md#the-leader-changes-often
      - alert: PontoonLogDropped
        expr: sum without (level) (increase(pontoon_log_dropped_total{job=~"pontoon.*"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops lines of its log."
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
          summary: "{{ $value | humanizePercentage }} of the requests get a 5xx."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/troubleshooting.md#symptoms
      - alert: PontoonSlowPulls
        expr: |
          max by (job) (
            histogram_quantile(0.95, sum by (job, what, le) (rate(pontoon_pull_latency_seconds_bucket{job=~"pontoon.*"}[5m])))
          ) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One pull in twenty waits {{ $value | humanizeDuration }} or more for its answer to begin."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/monitoring.md#pulls-are-slow

  - name: pontoon-storage
    rules:
      - alert: PontoonDiskFilling
        expr: 1 - pontoon_disk_free_bytes{job=~"pontoon.*"} / pontoon_disk_size_bytes{job=~"pontoon.*"} > 0.75
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/disk.md
      - alert: PontoonDiskFilling
        expr: 1 - pontoon_disk_free_bytes{job=~"pontoon.*"} / pontoon_disk_size_bytes{job=~"pontoon.*"} > 0.85
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/disk.md
      - alert: PontoonDiskFull
        expr: pontoon_disk_level{job=~"pontoon.*"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not ready, because its data disk is full."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/failures.md#the-disk-is-full
      # The trash (held_bytes) is left out: it stays at its limit by releasing the oldest values.
      - alert: PontoonQuotaFilling
        expr: |
          max by (job, project, resource) (
            pontoon_quota_usage{job=~"pontoon.*", resource!="held_bytes"} / pontoon_quota_limit{job=~"pontoon.*"}
          ) > 0.75
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Project {{ $labels.project }} is at {{ $value | humanizePercentage }} of its quota ({{ $labels.resource }})."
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
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/quotas.md#free-space-in-a-full-project
      - alert: PontoonQuotaRefuses
        expr: sum by (job) (increase(pontoon_quota_refusals_total{job=~"pontoon.*"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A quota refused a push. The audit trail says whose."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/quotas.md#free-space-in-a-full-project
      - alert: PontoonStoreDown
        expr: sum by (job) (pontoon_storage_breaker_open{job=~"pontoon.*", driver!="backup"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The store of layers does not answer {{ $value }} of the nodes."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#storage-is-slow-or-down
      - alert: PontoonStoreRefuses
        expr: sum by (job) (pontoon_storage_refusing{job=~"pontoon.*"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The store of layers refuses {{ $value }} of the nodes."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#storage-rejects-requests-or-is-the-wrong-one
      - alert: PontoonOldStoreUnreadable
        expr: count by (job) (pontoon_adopted_unreadable_stores{job=~"pontoon.*"} > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} of the nodes cannot read an adopted store: pulls of its layers fail there."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#problems-with-imported-storage
      - alert: PontoonOldStoreStuck
        expr: max by (job) (pontoon_adopted_stuck_stores{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Adopted layers cannot be verified or copied."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#problems-with-imported-storage
      - alert: PontoonAdoptedLayersLost
        expr: max by (job) (pontoon_adopted_lost_layers{job=~"pontoon.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} of the adopted layers are missing or wrong."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#problems-with-imported-storage
      - alert: PontoonWrongStore
        expr: sum by (job) (pontoon_storage_other{job=~"pontoon.*"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The cluster's layers are not in the store of {{ $value }} of the nodes."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#storage-rejects-requests-or-is-the-wrong-one
      - alert: PontoonLayerLost
        expr: sum by (job) (increase(pontoon_blobs_lost_total{job=~"pontoon.*"}[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A layer is missing or damaged in the store. The log names it."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/storage.md#a-layer-is-lost

  - name: pontoon-tasks
    rules:
      # A step that fails is tried again within 10 minutes. A single failure leaves the window before the alert fires.
      - alert: PontoonBackupFails
        expr: sum by (job) (increase(pontoon_backup_errors_total{job=~"pontoon.*", step!="log"}[15m])) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "Snapshots cannot be taken, or old ones not removed."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/backup.md#troubleshoot-backups
      - alert: PontoonBackupLogLags
        expr: max by (job) (pontoon_backup_log_lag_seconds{job=~"pontoon.*"}) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backups lack the writes of the last {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/backup.md#troubleshoot-backups
      - alert: PontoonBackupOverdue
        expr: min by (job) (pontoon_task_due{job=~"pontoon.*", task="backup"}) == 1
        for: 2h
        labels: {severity: critical}
        annotations:
          summary: "The scheduled snapshot is over two hours late."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/backup.md#troubleshoot-backups
      - alert: PontoonCollectionOverdue
        expr: min by (job) (pontoon_task_due{job=~"pontoon.*", task="gc"}) == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "Garbage collection is over six hours late."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/space.md
      - alert: PontoonRetentionOverdue
        expr: min by (job) (pontoon_task_due{job=~"pontoon.*", task="retention"}) == 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "Retention is over six hours late. See the leader's log."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/retention.md#approve-a-large-deletion
      - alert: PontoonRetentionWaits
        expr: max by (job) (pontoon_retention_waiting{job=~"pontoon.*"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Retention waits for somebody to approve a plan."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/retention.md#approve-a-large-deletion

  - name: pontoon-access
    rules:
      - alert: PontoonFailedLogins
        expr: max by (job) (pontoon_logins_failed_in_a_row{job=~"pontoon.*"}) >= 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} logins of one name failed in a row. The audit trail says whose."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/user/push-denied.md#401-unauthorized
      - alert: PontoonLoginsBraked
        expr: sum by (job) (increase(pontoon_logins_total{job=~"pontoon.*", result="braked"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Logins are braked, because somebody tries many passwords."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/rate-limits.md#login-throttling
      - alert: PontoonLDAPFails
        expr: max by (job) (pontoon_ldap_servers_failing{job=~"pontoon.*"} + pontoon_ldap_recheck_failing{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "An LDAP server fails, or accounts cannot be looked up again."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/auth/ldap.md#directory-outages
      - alert: PontoonIssuerFails
        expr: max by (job, issuer) (pontoon_issuer_keys_failing{job=~"pontoon.*"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The keys of issuer {{ $labels.issuer }} cannot be fetched or read."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/configuration.md#oidc-issuers
      - alert: PontoonRobotSecretExpires
        expr: min by (job) (pontoon_robot_secret_expiry_seconds{job=~"pontoon.*"}) < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A robot's secret expires in {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/robot-accounts.md#rotate-or-revoke-a-secret
      - alert: PontoonPublicCertificateExpires
        expr: min by (job) (pontoon_public_certificate_expiry_seconds{job=~"pontoon.*"}) < 7 * 86400
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "A certificate that clients see expires in {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/certificates.md
      - alert: PontoonNodeCertificateExpires
        expr: pontoon_cluster_certificate_expiry_seconds{job=~"pontoon.*"} < 7 * 86400
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The certificate that {{ $labels.instance }} shows to other nodes expires in {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/certificates.md

  - name: pontoon-feeds
    rules:
      - alert: PontoonAuditLags
        expr: max by (job) (pontoon_audit_lag_seconds{job=~"pontoon.*"}) > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syslog or standard output is {{ $value | humanizeDuration }} behind the audit trail."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/audit-log.md#forward-to-syslog-or-a-siem
      # A syslog server that is down has the alert above.
      - alert: PontoonAuditFails
        expr: count by (job) (pontoon_audit_failing{job=~"pontoon.*"} == 1 unless pontoon_audit_lag_seconds{job=~"pontoon.*"} > 60)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The audit trail of {{ $value }} of the nodes is not written or not copied to the backups."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/audit-log.md#storage-and-retention
      - alert: PontoonAuditLost
        expr: increase(pontoon_audit_lost_total{job=~"pontoon.*"}[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost audit records."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/audit-log.md#storage-and-retention
      - alert: PontoonUpstreamFails
        expr: increase(pontoon_proxy_failures_total{job=~"pontoon.*"}[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not get what it asks the upstream of a proxy for."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/pull-through-cache.md#troubleshooting
      - alert: PontoonMirrorLags
        expr: max by (job) (pontoon_mirror_lag_seconds{job=~"pontoon.*"}) > 60
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A mirror is {{ $value | humanizeDuration }} behind."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/mirror.md
      - alert: PontoonMirrorHalted
        expr: max by (job) (pontoon_mirror_halted{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Nothing is copied for {{ $value }} of the mirrors."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/mirror.md
      - alert: PontoonMirrorFailsOnTags
        expr: max by (job) (pontoon_mirror_failed_tags{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Mirrors fail on {{ $value }} of their tags."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/mirror.md
      - alert: PontoonWebhookLags
        expr: max by (job) (pontoon_webhook_lag_seconds{job=~"pontoon.*"}) > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An event has waited {{ $value | humanizeDuration }} for the receiver of a webhook."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/webhook.md
      - alert: PontoonWebhookHalted
        expr: max by (job) (pontoon_webhook_halted{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Nothing is sent for {{ $value }} of the webhooks."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/webhook.md
      - alert: PontoonEventsSetAside
        expr: max by (job) (pontoon_webhook_set_aside{job=~"pontoon.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Webhooks have set {{ $value }} of their events aside."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/runbooks/webhook.md
      - alert: PontoonScannerDown
        expr: max by (job, scanner) (1 - pontoon_scanner_up{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scanner {{ $labels.scanner }} does not answer, and gates let new images pass."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonScannerDatabaseOld
        expr: max by (job) (pontoon_verdict_old_databases{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The databases of {{ $value }} of the scanners are old."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonScannerDegraded
        expr: max by (job, scanner) (pontoon_scanner_degraded{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scanner {{ $labels.scanner }} is too old or has a problem with its database."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/vulnerability-scanning.md#alerts
      - alert: PontoonScansFail
        expr: max by (job, scanner) (pontoon_scan_failing_images{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scanner {{ $labels.scanner }} fails to scan {{ $value }} of the images."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/vulnerability-scanning.md#alerts
      - alert: PontoonVEXUnreadable
        expr: max by (job, scanner) (pontoon_scan_unreadable_vex_images{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A VEX document of {{ $value }} of the images cannot be read."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/vulnerability-scanning.md#alerts
      - alert: PontoonGateWithoutScanner
        expr: max by (job) (pontoon_verdict_unwatched_gates{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No scanner is for the repositories of {{ $value }} of the gates."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonImagesUnscanned
        expr: max by (job) (pontoon_verdict_platforms{job=~"pontoon.*", scan="unscanned"}) / max by (job) (sum by (job, instance) (pontoon_verdict_platforms{job=~"pontoon.*"})) > 0.1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the tagged images are not scanned."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonUnsignedImages
        expr: max by (job) (pontoon_verdict_failing_tags{job=~"pontoon.*", kind="require"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The images of {{ $value }} of the tags lack a signature that the policy requires."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonVulnerableImages
        expr: max by (job) (pontoon_verdict_failing_tags{job=~"pontoon.*", kind="gate"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The images of {{ $value }} of the tags have findings that count at their gate."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonSignaturesUnreadable
        expr: max by (job) (pontoon_examinations_failing{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The signatures of {{ $value }} of the images cannot be read."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/policies.md#alerts
      - alert: PontoonRemoteLocked
        expr: max by (job) (pontoon_remotes_locked{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The passwords of {{ $value }} of the remotes must be given again."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/remotes.md#passwords
      - alert: PontoonPausedSinceRestore
        expr: max by (job) (pontoon_restore_paused{job=~"pontoon.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster was restored, and its mirrors, webhooks, scans, retention and eviction wait."
          runbook_url: https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/admin/backup.md#a-restored-cluster-is-paused
