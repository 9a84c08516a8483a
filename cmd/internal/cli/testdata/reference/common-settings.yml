# The settings with which the reference starts. To keep the list short, remove an entry when you add one.
- key: http.addr
  purpose: "Accept clients from other hosts, with `:5000`."
- key: http.host
  purpose: "Name the URL that clients use. Invitation links and webhooks need it."
- key: http.tls.certificate
  purpose: "Use [your own certificate](../admin/tls-and-secrets.md) instead of one that the cluster issues."
- key: http.tls.key
  purpose: "Name the private key of that certificate."
- key: http.proxyprotocol.trusted
  purpose: "Get client addresses from a TCP [load balancer](../admin/load-balancers.md)."
- key: http.forwarded.trusted
  purpose: "Get client addresses from an HTTP proxy or ingress."
- key: cluster.datadir
  purpose: "Keep the node's metadata on another disk."
- key: cluster.join
  purpose: "List the nodes of a cluster."
- key: cluster.secretfile
  purpose: "Name the file with the secret that all nodes share."
- key: cluster.region
  purpose: "Spread the voters over [regions or zones](../admin/regions.md)."
- key: cluster.upgrade
  purpose: "Keep a [rollback](../runbooks/upgrade.md) possible, with `manual`."
- key: storage.s3.bucket
  purpose: "[Store the layers](../admin/storage.md) in a bucket."
- key: storage.s3.region
  purpose: "Name the region of that bucket."
- key: storage.s3.regionendpoint
  purpose: "Use an S3 service other than Amazon's."
- key: storage.filesystem.rootdirectory
  purpose: "Store the layers in a directory instead."
- key: storage.redirect.disable
  purpose: "Let clients download directly from the bucket, with `false`."
- key: replica.s3.bucket
  purpose: "Survive the loss of the bucket with a [replica](../admin/replica.md)."
- key: backup.s3.bucket
  purpose: "Keep the [backups](../admin/backup.md) in a separate bucket."
- key: trash.keep
  purpose: "Keep deleted images in the [trash](../admin/trash.md) for more or less than 14 days."
- key: cache.size
  purpose: "[Cache layers](../admin/layer-cache.md) on each node's disk."
- key: auth
  purpose: "Require a login. `local` needs no other service."
- key: auth.oidc.N.issuer
  purpose: "Add [single sign-on](../admin/auth/oidc.md), or [logins of CI jobs](../admin/auth/workloads.md)."
- key: auth.ldap.url
  purpose: "Add [LDAP or Active Directory](../admin/auth/ldap.md)."
- key: bootstrap.admins
  purpose: "Name the first admins of a new cluster."
- key: projects.creators
  purpose: "Let teams [create their own projects](../admin/projects.md#let-users-create-projects)."
- key: console.enabled
  purpose: "Serve the [web console](../admin/web-console.md)."
- key: admin.allow
  purpose: "Use the CLI, the API or Terraform [from other machines](../admin/rbac.md#remote-administration)."
- key: scan.scanners.N.trivy
  purpose: "[Scan images](../admin/vulnerability-scanning.md) for vulnerabilities."
- key: http.debug.addr
  purpose: "Let [Prometheus](../admin/monitoring.md) reach the metrics, with `:5001`."
- key: log.formatter
  purpose: "Write the log as `json`."
