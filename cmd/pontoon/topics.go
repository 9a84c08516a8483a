package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// topic leads from what people look for to the verbs. Its words are those that the verbs of other registries, and of docker, have
// for it, and what people ask about; none of them is a verb here.
type topic struct {
	words []string
	// short stands in the help of pontoon, text in that of the word.
	short, text string
}

var topics = []topic{
	{[]string{"backup", "restore", "export", "dump"}, "snapshot save, list, restore", `Backups are snapshots. With layers in S3, or backup.directory set, the cluster takes them by itself (backup.schedule).

  pontoon snapshot save              # one more, now
  pontoon snapshot list              # those that there are
  pontoon snapshot restore --help    # bring a cluster back

They hold tags and manifests. The layers stay in their store: save that too. For a deleted image, see pontoon help undelete.`},
	{[]string{"space", "disk", "cleanup", "prune", "purge", "df", "full", "storage"}, "du, gc status, gc run", `Deleted images free their space when garbage is collected, by gc.schedule or now. Pushes and pulls go on meanwhile.

  pontoon du                  # bytes by project, repository or tag
  pontoon gc status           # what keeps space, and what frees it
  pontoon gc run --dry-run    # what would go now
  pontoon gc run --wait       # collect now
  pontoon trash list          # deleted images that are still held
  pontoon retention plan      # old tags that rules would remove

The disk of a node is another matter: pontoon status says when it is full.`},
	{[]string{"delete", "rm", "rmi"}, "tag remove, manifest remove, repo remove", `  pontoon tag remove team/app:v1
  pontoon tag remove 'team/**:dev-*' --older-than 30d
  pontoon manifest remove team/app@sha256:...
  pontoon repo remove team/app

Each takes --dry-run. Space is freed later: see pontoon help space. Rules delete old tags: see pontoon help retention.`},
	{[]string{"retag", "cp"}, "promote", `  pontoon promote staging/app:rc7 prod/app:v7   # with platforms, signatures and SBOMs`},
	{[]string{"undelete", "undo", "rollback", "revert", "history"}, "tag history, tag restore, repo restore", `What was deleted or replaced can be restored for as long as trash.keep says.

  pontoon trash list
  pontoon tag history team/app:v1
  pontoon tag restore team/app:v1
  pontoon repo restore team/app
  pontoon retention undo RUN`},
	{[]string{"images", "catalog", "ls", "list", "search"}, "repo list, tag list, manifest list", `  pontoon repo list                # repositories, with their sizes
  pontoon tag list team/app        # tags of one
  pontoon manifest list team/app   # its manifests, also those without a tag`},
	{[]string{"slow", "performance", "latency", "stats", "top", "metrics"}, "status; log.slowrequest, /metrics", `  pontoon status       # members that do not answer, a leader that changes often, a store that fails

The log names each request that took longer than log.slowrequest (2s), with the time of its parts. http.debug.addr serves
/metrics, and /debug/health with how long each check took.`},
	{[]string{"read-only", "readonly", "read", "thaw", "unfreeze", "maintenance"}, "freeze; status says why writes are refused", `A freeze makes repositories read-only on all nodes. Garbage collection, backups and upgrades need none.

  pontoon freeze '**' --for 2h --reason 'the bucket moves'
  pontoon freeze end '**'
  pontoon status       # why writes are refused, if they are: a freeze, no quorum, a full disk, a store that refuses`},
	{[]string{"health", "ps", "info", "ping", "inspect"}, "status, cluster members", `  pontoon status             # this node and its cluster, and what is wrong
  pontoon cluster members    # who belongs to it

For probes: /readyz, /livez and /startupz, at the address of the registry too.`},
	{[]string{"password", "users", "passwd", "credentials", "ldap", "oidc", "sso"}, "auth.htpasswd; login, robot create, token create", `Users are in the file that auth.htpasswd.path names. A running node reads it again when it changes.

  htpasswd -Bc FILE alice    # the first user
  htpasswd -B FILE bob       # one more

Or they come from a directory (auth.ldap), or from an OIDC provider (auth.oidc) by pontoon login.
Clients log in with docker login HOST, and pontoon --registry HOST uses that login too.

  pontoon token create --user alice    # a token in the place of her password
  pontoon robot create --help          # a login for CI or Kubernetes
  pontoon user disable alice           # on all nodes, now`},
	{[]string{"permission", "role", "permissions", "roles", "rights", "rbac", "acl", "grant", "group", "anonymous", "denied"},
		"access apply, check, who", `Rules in a file give roles (viewer, developer, maintainer, admin, auditor, pinner) on repositories:

  groups:
    team: [user:alice, robot:ci]
  rules:
    - name: team
      who: [group:team]        # or everybody, or anonymous
      role: developer
      repositories: [team/**]

  pontoon access apply access.yml --end initial          # until that rule ends, every user may do everything
  pontoon access check --as user:alice push team/app     # why, or why not
  pontoon access who team/app`},
	{[]string{"immutable", "protect", "immutability", "protected", "overwrite"}, "access apply, with a section protect", `A protection says who may move and delete tags. It holds for admins too, and without a login.

  protect:
    - name: releases
      repositories: ["**"]
      tags: [v*]
      move: nobody
      delete: nobody

  pontoon access apply access.yml`},
	{[]string{"revoke", "rotate", "leak", "leaked", "expiry"}, "robot rotate, revoke; token revoke", `  pontoon robot rotate ci --overlap 7d    # a new secret; the old one works for a week
  pontoon token revoke - < leaked         # any secret, by its text
  pontoon robot list                      # last use and expiry
  pontoon cluster trust                   # the steps of rotating the cluster's own secret`},
	{[]string{"cert", "tls", "https", "ca", "acme", "letsencrypt"}, "cluster ca; http.tls", `  pontoon cluster ca       # the authority that clients must trust, where the cluster issues the certificate
  pontoon cluster trust    # what nodes show each other

http.tls.certificate and http.tls.key take your own. A running node reads them again when they change.
http.tls.letsencrypt orders one by ACME.`},
	{[]string{"replicate", "replication", "sync"}, "mirror create", `  pontoon remote add standby https://standby.example.com   # name the other registry
  pontoon mirror create dr '**' standby:                   # send it all images, and follow each push
  pontoon mirror status                                    # how far behind it is`},
	{[]string{"notify", "notifications", "notification", "hook", "trigger"}, "webhook create; events --follow", `  pontoon webhook create team/flux URL    # tell a receiver of each pushed tag
  pontoon webhook list                    # lag, failures, events that are set aside
  pontoon events --follow                 # or read the changes yourself

The section notifications of a configuration for distribution works here too.`},
	{[]string{"pull-through", "pullthrough", "upstream", "edge"}, "proxy add", `  pontoon remote add hub docker.io                          # name the upstream
  pontoon proxy add hub --remote hub --allow 'library/*'    # hub/library/alpine is fetched from there

The section proxy of a configuration for distribution works here too.`},
	{[]string{"start", "run", "stop", "restart"}, "serve; SIGTERM ends a node", `  pontoon serve    # run a node until SIGTERM or Ctrl-C
  pontoon demo     # three nodes on this machine, to try

As a service: systemctl restart pontoon, one node after the other.`},
	{[]string{"join", "node", "nodes", "scale", "upgrade"}, "cluster members, leave, remove, finalize", `A node joins when it starts with the cluster's secret and cluster.join.

  pontoon cluster members     # who belongs to it
  pontoon cluster leave       # this node, for good
  pontoon cluster remove      # another one that will not be back
  pontoon cluster finalize    # end an upgrade, where cluster.upgrade is manual`},
	{[]string{"migrate", "copy", "load"}, "import registry, import layout", `  pontoon import registry old.example.com             # all that another registry has
  pontoon import registry docker.io alpine:3 nginx:1  # some images
  pontoon import layout images.tar                    # what docker save, skopeo or oras wrote

Digests stay, and signatures come along. To copy within this registry, see pontoon help retag.`},
}

// addTopics lets the help of pontoon, and whoever types such a word, find the verb.
func addTopics(root *cobra.Command) {
	var table strings.Builder
	for _, t := range topics {
		fmt.Fprintf(&table, "\n  %-22s %s", strings.Join(t.words[:min(2, len(t.words))], ", "), t.short)
		root.AddCommand(t.command())
	}
	root.Long += "\n\nBy what you look for (`pontoon help WORD` says more):" + table.String()
}

// command tells about the topic, and is no verb: a script that takes it for one must not think that anything was done.
func (t topic) command() *cobra.Command {
	cmd := &cobra.Command{
		Use: t.words[0], Aliases: t.words[1:], Short: t.short, Hidden: true, DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, a := range args {
				if a == "--help" || a == "-h" {
					return cmd.Help()
				}
			}
			return &usageError{fmt.Sprintf("%s %s: this is a help topic, not a command.\n%s", cmd.Root().Name(), cmd.CalledAs(), t.text)}
		},
	}
	cmd.SetHelpFunc(func(cmd *cobra.Command, _ []string) { _, _ = fmt.Fprintln(cmd.OutOrStdout(), t.text) })
	return cmd
}
