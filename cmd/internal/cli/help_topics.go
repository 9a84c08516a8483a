package cli

// topics are the topics of `pontoon help`. No search term may be the name of a command.
var topics = []topic{
	{"tutorial getting-started quickstart quick-start install installation",
		"demo, serve, setup", "tutorials/first-image.md tutorials/production-cluster.md",
		`  pontoon demo     # try a three-node cluster on this machine
  pontoon serve    # run a registry on 127.0.0.1:5000
  pontoon setup    # generate the configuration of a production cluster`},
	{"start run stop restart", "serve", "admin/install.md",
		`  pontoon serve    # run a node until SIGTERM or Ctrl-C

If Pontoon runs as a service, restart one node at a time: systemctl restart pontoon.`},
	{"images catalog ls list search", "repo list, tag list, manifest list", "user/browse.md",
		`  pontoon repo list                # repositories and their sizes
  pontoon tag list team/app        # tags of a repository
  pontoon manifest list team/app   # its manifests, including untagged ones`},
	{"delete rm rmi", "tag delete, manifest delete, repo delete", "admin/trash.md",
		`  pontoon tag delete team/app:v1
  pontoon tag delete 'team/**:dev-*' --older-than 30d
  pontoon manifest delete team/app@sha256:...
  pontoon repo delete team/app

Each command accepts --dry-run. Garbage collection frees the space later: see pontoon help space.
To delete old tags automatically, see pontoon help retention.`},
	{"undelete undo rollback revert history", "tag history, tag restore, repo restore", "admin/trash.md",
		`You can restore deleted and overwritten images for the time that trash.keep sets.

  pontoon trash list
  pontoon tag history team/app:v1
  pontoon tag restore team/app:v1
  pontoon repo restore team/app
  pontoon retention undo RUN`},
	{"retag cp", "promote", "", `  pontoon promote staging/app:rc7 prod/app:v7   # copies all platforms, signatures and SBOMs`},
	{"migrate migration copy load", "import registry, import layout", "tutorials/migrate.md admin/import.md",
		`  pontoon import registry old.example.com             # all images of another registry
  pontoon import registry docker.io alpine:3 nginx:1  # selected images
  pontoon import layout images.tar                    # an archive from docker save, skopeo or oras

Digests are preserved, and signatures are imported too. To copy within this registry, see pontoon help retag.`},
	{"harbor", "the commands for Harbor's features", "tutorials/migrate-harbor.md concepts/differences.md",
		`A migration from Harbor keeps image names, accounts and secrets.

  pontoon import harbor harbor.example.com      # convert projects, members, robots and settings
  pontoon import registry harbor.example.com    # copy all images
  pontoon help project                          # projects, members and tag immutability
  pontoon help robot                            # robot accounts
  pontoon help remote                           # registry endpoints
  pontoon help replication                      # replication rules
  pontoon help cache                            # proxy cache projects
  pontoon help retention                        # tag retention
  pontoon help policy                           # deployment security: signatures and vulnerabilities`},
	{"space garbage-collection garbage disk cleanup prune purge df full", "du, gc status, gc run", "admin/garbage-collection.md",
		`Garbage collection frees the space of deleted images, on gc.schedule or on request. Pushes and pulls continue while it runs.

  pontoon du                  # storage usage by project, repository or tag
  pontoon gc status           # space that is not freed yet, and how to free it
  pontoon gc run --dry-run    # what would be collected now
  pontoon gc run --wait       # collect now
  pontoon trash list          # deleted images that can still be restored
  pontoon retention plan      # old tags that the retention rules would delete

If the local disk of a node is full, pontoon status reports it.`},
	{"read-only readonly read thaw unfreeze maintenance", "freeze create, status", "runbooks/freeze.md",
		`A freeze makes repositories read-only on all nodes. Garbage collection, backups and upgrades do not need a freeze.

  pontoon freeze create '**' --for 2h --reason 'moving the bucket'
  pontoon freeze delete '**'
  pontoon status       # shows why writes fail: a freeze, no quorum, a full disk or a storage error`},
	{"password users passwd credentials htpasswd authentication auth totp 2fa mfa invite",
		"user create, user reset, account password; auth.htpasswd", "admin/auth/local-users.md user/account.md",
		`Local users are stored in the cluster. They choose their password with a single-use link.

  pontoon user create alice            # print the link for a new user
  pontoon user reset alice             # print a new link; on a node, this needs no login
  pontoon user import                  # import the users of auth.htpasswd.path
  pontoon account password HOST        # change your own password
  pontoon account totp enroll HOST     # set up your second factor
  pontoon token create --user alice    # create a personal access token to use instead of a password
  pontoon user disable alice           # disable a user on all nodes immediately

Clients log in with docker login HOST, or with pontoon login HOST if they have a second factor.
The --registry flag uses the same credentials.
See also pontoon help sso, pontoon help ldap and pontoon help robot-account.`},
	{"sso oidc single-sign-on openid openid-connect", "auth.oidc; login", "admin/auth/README.md admin/auth/oidc.md",
		`For single sign-on (SSO), add your OpenID Connect (OIDC) provider to auth.oidc in the configuration.

  pontoon login registry.example.com     # log in with a browser, and store a secret for docker and podman
  pontoon logout registry.example.com    # revoke that secret
  pontoon user list                      # users who have logged in`},
	{"ldap active-directory", "auth.ldap; user list", "admin/auth/ldap.md",
		`To authenticate users with LDAP or Active Directory, set auth.ldap in the configuration. Users then run docker login HOST.

  pontoon config keys auth.ldap    # the settings
  pontoon user list                # users who have logged in`},
	{"robot-account service-account ci", "robot create", "admin/robot-accounts.md user/ci.md",
		`A robot account is a login for CI jobs, Kubernetes and other programs.

  pontoon robot create ci --role developer --repositories 'team/**'    # prints its secret
  pontoon robot list`},
	{"member membership team", "project member add, list, remove", "admin/projects.md tutorials/onboard-a-team.md",
		`A member of a project is a user, group or robot account with a role in all repositories of the project.

  pontoon project member add payments user:ann --role developer
  pontoon project member list payments
  pontoon project member remove payments user:ann

For rules that span projects, see pontoon help rbac. For the members of the cluster, see pontoon help nodes.`},
	{"rbac permission role permissions roles rights acl access-control authorization grant group anonymous denied",
		"access apply, access check", "admin/rbac.md user/push-denied.md",
		`Role-based access control (RBAC) uses a file of access rules. Each rule grants a role on repositories: viewer,
developer, maintainer, admin, auditor or pinner.

  groups:
    team: [user:alice, robot:ci]
  rules:
    - name: team
      who: [group:team]        # or everybody, or anonymous
      role: developer
      repositories: [team/**]

  pontoon access apply access.yml --remove-rule initial    # the rule "initial" gives every user full access
  pontoon access check --as user:alice push team/app       # why a request is allowed or denied
  pontoon access subjects team/app                         # who has access`},
	{"immutable immutable-tag tag-protection protect immutability protected overwrite",
		"access apply, with a protect section", "admin/immutable-tags.md",
		`A tag protection rule restricts who can overwrite and delete tags. It also applies to admins, and to registries
without authentication. This rule makes release tags immutable:

  protect:
    - name: releases
      repositories: ["**"]
      tags: [v*]
      move: nobody
      delete: nobody

  pontoon access apply access.yml`},
	{"revoke rotate leak leaked expiry", "robot rotate, robot revoke, token revoke", "admin/robot-accounts.md runbooks/secret.md",
		`  pontoon robot rotate ci --overlap 7d    # create a new secret; the old one works for 7 more days
  pontoon token revoke - < leaked         # revoke any secret by its value
  pontoon robot list                      # last use and expiry of secrets
  pontoon cluster trust                   # the next step of a cluster secret rotation

To revoke an image signature, see pontoon help sign.`},
	{"rate-limit rate-limiting throttling login-throttling 429", "access.requests.perminute", "admin/rate-limits.md",
		`Rate limits are settings in the access section of the configuration, such as access.requests.perminute. Failed logins
are always throttled. A client that exceeds a limit receives HTTP status 429 with a Retry-After header.

  pontoon config keys access.    # the settings

To limit storage, see pontoon help quota.`},
	{"sign signing image-signing signed cosign notation sigstore",
		"policy apply, signature list", "admin/image-signing.md admin/policies.md",
		`Sign images with cosign or notation. A signature policy sets which tags require a signature, and by which signer.

  pontoon policy apply policy.yml --dry-run    # see --help for the file format
  pontoon signature list --unsigned            # tags without a trusted signature
  pontoon policy explain team/app:v1           # why an image passes or fails
  pontoon signature revocation create team/app:v1 --reason TEXT`},
	{"scan cve vulnerabilities vulnerability-scanning scanning scanner trivy",
		"vulnerability list, policy explain", "admin/vulnerability-scanning.md admin/policies.md",
		`To scan images for vulnerabilities, add Trivy or a Harbor scanner adapter to scan.scanners in the configuration.

  pontoon vulnerability list --severity high       # tags with high or critical vulnerabilities
  pontoon vulnerability search CVE-2024-3094       # every image with a CVE or a vulnerable package
  pontoon vulnerability scan team/app:v1           # scan an image, a repository or a project now
  pontoon policy explain team/app:v1               # all vulnerabilities of an image
  pontoon policy apply policy.yml --dry-run        # block vulnerable images; see --help for the file format
  pontoon vulnerability exemption create CVE-2024-3094 'team/**' --for 30d --reason TEXT`},
	{"replication-rule replicate sync", "replication create", "admin/replication.md",
		`A replication rule copies images to or from a remote registry.

  pontoon remote create standby https://standby.example.com   # define the remote registry
  pontoon replication create dr '**' standby:                 # replicate all images, including future pushes
  pontoon replication list                                    # replication lag and failures`},
	{"pull-through-cache proxy-cache pull-through pullthrough upstream edge", "cache create", "admin/pull-through-cache.md",
		`A pull-through cache fetches an image from a remote registry when it is first pulled, and stores it.

  pontoon remote create hub docker.io                          # define the upstream registry
  pontoon cache create hub --remote hub --allow 'library/*'    # then pull hub/library/alpine

The proxy section of a CNCF distribution configuration also works.`},
	{"notifications notify notification hook trigger", "webhook create, events --follow", "admin/webhooks.md admin/events.md",
		`  pontoon webhook create team/flux URL    # notify a receiver of each pushed tag
  pontoon webhook list                    # lag, failures and dead-lettered events
  pontoon events --follow                 # or read the events yourself

The notifications section of a CNCF distribution configuration also works.`},
	{"high-availability ha failover quorum", "setup, status, cluster members", "concepts/architecture.md tutorials/production-cluster.md",
		`For high availability, run three nodes that share a cluster secret and a bucket. The cluster keeps working when
one of them fails.

  pontoon demo                    # watch a failover on this machine
  pontoon setup                   # generate the configuration of the nodes and the load balancer
  pontoon status --tolerance 1    # check that the cluster tolerates a node failure
  pontoon cluster members`},
	{"join node nodes scale", "cluster join, members, leave, remove", "runbooks/join.md admin/cluster-operations.md",
		`To add a node, create a token on a node, and use it on the new host.

  pontoon cluster token create   # on a node
  pontoon cluster join           # on the new host
  pontoon cluster members        # list the nodes
  pontoon cluster leave          # remove this node permanently
  pontoon cluster remove NODE    # remove another node permanently`},
	{"upgrade upgrading downgrade finalize", "cluster members, cluster finalize", "admin/upgrade.md runbooks/upgrade.md",
		`To upgrade, install the new release and restart one node at a time. First read the steps for your release in the manual.

  pontoon backup save             # take a backup
  pontoon status --tolerance 1    # before each restart, check that the cluster tolerates it
  pontoon cluster members         # the release of each node
  pontoon cluster finalize        # finish the upgrade, if cluster.upgrade is manual

A finalized upgrade cannot be rolled back. To be able to roll back, set cluster.upgrade to manual before you start.`},
	{"gitops git declarative configuration-as-code drift yaml", "apply, export",
		"admin/configuration-from-git.md reference/apply-format.md",
		`Keep projects, access rules, policies, quotas, replication rules and webhooks in YAML files, and apply them from a pipeline.

  pontoon export --plain-names > registry.yml                  # start from the current settings
  pontoon apply -f registry.yml --take-over --keep-secrets     # let the file manage them
  pontoon apply -f registry.yml --check --keep-secrets         # exit code 7 means drift`},
	{"terraform opentofu tofu", "the Terraform and OpenTofu provider", "admin/terraform.md reference/terraform.md",
		`The provider for Terraform and OpenTofu manages projects, members, robots, policies and other settings. It uses the
admin API: see pontoon help api. To manage the same settings with YAML files, see pontoon help gitops.`},
	{"api admin-api rest openapi curl", "admin.allow; --registry, -o json", "admin/api.md reference/api.md",
		`The admin API accepts JSON over HTTP. A node always serves it on its admin socket. To use it over the network, set
admin.allow in the configuration.

  pontoon config keys admin.allow                              # the setting
  pontoon repo list --registry registry.example.com -o json    # call the API with the credentials of docker login

Clients push and pull images with the OCI distribution API, under /v2/.`},
	{"disaster-recovery disaster recovery restore dump", "backup save, list, restore", "admin/backup.md runbooks/disaster.md",
		`A backup is a copy of the cluster's metadata. If layers are stored in a bucket or backup.directory is set, the cluster
takes backups automatically (backup.schedule).

  pontoon backup save               # take a backup now
  pontoon backup list               # list backups
  pontoon backup restore --help     # disaster recovery: restore a cluster
  pontoon cluster recover --help    # recover from a permanent loss of quorum

Backups contain tags and manifests, but no layers unless you save them with --layers: back up the object store too.
To restore a deleted image, see pontoon help undelete.`},
	{"tls cert https ca acme letsencrypt", "cluster ca; http.tls", "admin/tls-and-secrets.md",
		`  pontoon cluster ca       # the CA that clients must trust, if the cluster issues the certificate
  pontoon cluster trust    # the secrets and certificates that nodes use with each other

To use your own certificate, set http.tls.certificate and http.tls.key. A running node reloads the files when they change.
To get a certificate through ACME, set http.tls.letsencrypt.`},
	{"troubleshooting troubleshoot debug health ps info ping inspect",
		"doctor, status, cluster members", "admin/troubleshooting.md admin/doctor.md",
		`  pontoon doctor             # diagnose problems and suggest fixes
  pontoon status             # health of this node and its cluster
  pontoon cluster members    # state of each node

Health probes can use /readyz, /livez and /startupz, which are also served at the registry's address.`},
	{"slow metrics monitoring performance latency stats top",
		"status; log.slowrequest, /metrics", "admin/monitoring.md runbooks/slow-push.md",
		`  pontoon status       # unreachable nodes, frequent leader changes, storage errors

Requests that take longer than log.slowrequest (2s) are logged with the duration of each phase. The listener at
http.debug.addr serves /metrics, and /debug/health with the duration of each health check.`},
	{"exit-codes exit-code exit-status", "the meaning of each exit code", "reference/exit-codes.md", exitCodeHelp()},
}
