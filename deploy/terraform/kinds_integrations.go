package main

import (
	"cmp"
	"errors"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/pontoon-registry/pontoon/meta/units"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	docRequests  = "The limit of requests per second. Defaults to no limit."
	docBandwidth = "The limit of the transfer rate, such as `50MiB/s` or `100Mbit/s`. Defaults to no limit."
)

var remoteKind = kind{
	"remote", metav1.ObjectKind_OBJECT_KIND_REMOTE, "hub",
	"A [connection to another registry](../admin/remotes.md), for caches and replication.",
	func(o *adminv1.Object) []attribute {
		r := orNew(o.GetRemote())
		o.Spec = &adminv1.Object_Remote{Remote: r}
		return []attribute{
			objectName(o, docAnyName),
			text("url", &r.Url, "`https://HOST[:PORT][/PATH]`.").required(),
			text("user", &r.User, "The user name. Without it, access is anonymous."),
			secretLine("password", &r.Password, "The password or token."),
			publicFile("ca", &r.Ca, "CA certificates in PEM, which are trusted in addition to those of the system."),
			publicFile("client_cert", &r.ClientCertificate, "A TLS client certificate in PEM."),
			secret("client_key", &r.ClientKey, "The private key of `client_cert`, in PEM."),
			boolean("ecr", &r.Ecr, "Logs in to Amazon ECR with the AWS credentials of each node."),
			text("aws_region", &r.AwsRegion, "The region for `ecr`. Defaults to the region in the host name."),
			text("aws_role", &r.AwsRole, "The ARN of an IAM role to assume for `ecr`."),
			secretLine("aws_external_id", &r.AwsExternalId, "The external ID that the role requires."),
			number("requests", &r.RequestsPerSecond, docRequests),
			bandwidth(&r.BytesPerSecond, docBandwidth),
			boolean("shared", &r.Shared, "Lets the admins of all projects pull with a registry-wide remote."),
		}
	},
}

var cacheKind = kind{
	"cache", metav1.ObjectKind_OBJECT_KIND_CACHE, "hub/**",
	"A [pull-through cache](../admin/pull-through-cache.md). Destroying it keeps the fetched images.",
	func(o *adminv1.Object) []attribute {
		c := orNew(o.GetCache())
		o.Spec = &adminv1.Object_Cache{Cache: c}
		keep := duration("keep", &c.Keep, "How long an image is kept after its last pull; `0` means forever.").or("7d")
		keep.warn = units.MinutesWarning
		return []attribute{
			formatted("prefix", func() string { return strings.TrimSuffix(o.GetName(), "/**") }, func(s string) error {
				o.Name = s
				if s != "**" {
					o.Name = strings.TrimSuffix(strings.TrimSuffix(s, "/**"), "/") + "/**"
				}
				return nil
			}, "The start of the local repository names, such as `hub`, or `**` for all.").identity(),
			text("remote", &c.Remote, "The name of a remote.").required(),
			text("upstream", &c.Upstream, "The path that replaces the prefix in the upstream's names, such as `library`."),
			texts("allow", &c.Allow, "Patterns of the upstream repositories that may be fetched.").required(),
			texts("ns", &c.Namespaces, "The registries for which it serves containerd's mirror requests, such as `docker.io`."),
			duration("tag_ttl", &c.Fresh, "How long a tag is served without checking the upstream.").or("30s"),
			duration("max_stale", &c.Stale, "How long a tag is served if the upstream fails; `0` means no limit.").or("0"),
			keep,
			size("size", &c.Size, "The size above which images are evicted. Defaults to no limit."),
			duration("min_age", &c.MinAge, "How long a new upstream image must be known before it is served."),
			boolean("keep_removed_tags", &c.KeepRemovedTags, "Keeps serving a tag after the upstream has removed it."),
		}
	},
}

var mirrorKind = kind{
	"mirror", metav1.ObjectKind_OBJECT_KIND_MIRROR, "team/dr",
	"A [replication rule](../admin/replication.md). One of `source` and `target` is a local pattern. The other is `REMOTE:PATTERN`, " +
		"or `REMOTE:` for the same names. Changing the direction replaces the rule.",
	func(o *adminv1.Object) []attribute {
		m := orNew(o.GetMirror())
		r := orNew(m.GetRule())
		o.Spec, m.Rule, m.Paused = &adminv1.Object_Mirror{Mirror: m}, r, orNew(m.Paused)
		events := boolean("events", &r.Events, "Replicates each pushed tag. Defaults to `true` if `source` is local.")
		events.derived = true
		return []attribute{
			objectName(o, "`PROJECT/NAME`, or `NAME` for a rule of `**`."),
			mirrorEnd("source", r, true, "The repositories to copy."),
			mirrorEnd("target", r, false, "Where to copy them."),
			texts("tags", &r.Tags, docTags),
			texts("except_tags", &r.ExceptTags, docExceptTags),
			text("schedule", &r.Schedule, "When to compare all tags: a cron expression in UTC, or `@every 1h`."),
			events,
			choice("overwrite", &r.Overwrite, []string{"older", "always", "never"},
				"When to overwrite a different tag at the target: `always`, `never` or `older`.").or("older"),
			boolean("delete", &r.Deletes, "Deletes a tag at the target when a user deletes it here."),
			number("requests", &r.RequestsPerSecond, docRequests),
			bandwidth(&r.BytesPerSecond, docBandwidth),
			boolean("paused", m.Paused, "Stops the replication, and queues its events."),
		}
	},
}

// mirrorEnd returns the attribute for the source or the target of a mirror.
func mirrorEnd(name string, r *metav1.MirrorRule, isSource bool, doc string) attribute {
	a := formatted(name, func() string {
		if r.GetPull() != isSource {
			return r.GetRepositories()
		}
		return r.GetRemote() + ":" + cmp.Or(r.GetRemoteRepositories(), r.GetRepositories())
	}, func(s string) error {
		remote, pattern, isRemote := strings.Cut(s, ":")
		r.Pull = isRemote == isSource
		r.Events = !r.GetPull()
		switch {
		case isRemote && r.GetRemote() == "":
			r.Remote, r.RemoteRepositories = remote, pattern
		case !isRemote && r.GetRepositories() == "":
			r.Repositories = s
		default:
			return errors.New("exactly one of source and target must have the form REMOTE:PATTERN")
		}
		return nil
	}, doc).required()
	a.replaces = func(before, after tftypes.Value) bool {
		return after.IsKnown() && strings.Contains(textOf(before), ":") != strings.Contains(textOf(after), ":")
	}
	return a
}

var webhookKind = kind{
	"webhook", metav1.ObjectKind_OBJECT_KIND_WEBHOOK, "team/deploy",
	"A [webhook](../admin/webhooks.md). A change keeps its pending events.",
	func(o *adminv1.Object) []attribute {
		w := orNew(o.GetWebhook())
		o.Spec = &adminv1.Object_Webhook{Webhook: w}
		url := secretLine("url", &w.Url, "The receiver's URL. Required, unless the webhook is imported.")
		url.isRequiredUnlessImported = true
		return append([]attribute{
			objectName(o, docAnyName),
			url,
			text("repositories", &w.Repositories, "One repository or pattern. Defaults to the whole project or registry."),
			texts("actions", &w.Actions, "The [events](events.md) to send.").or("tag.push"),
			text("format", &w.Format, "`cloudevents`, `distribution`, `harbor`, `slack` or `teams`.").or("cloudevents"),
			secretLine("secret", &w.Secret, "The key for signing requests."),
			headers(&w.Headers, "Additional request headers."),
		}, optionAttributes(option.Webhook(w))...)
	},
}

// optionAttributes returns an attribute for each option.
func optionAttributes(options []option.Option) (all []attribute) {
	for _, o := range options {
		switch {
		case o.Bool != nil:
			all = append(all, boolean(o.Name, o.Bool, o.Doc()))
		case o.Text != nil:
			all = append(all, text(o.Name, o.Text, o.Doc()))
		case o.List != nil:
			all = append(all, texts(o.Name, o.List, o.Doc()))
		case o.Duration != nil:
			a := duration(o.Name, o.Duration, o.Doc())
			if d := o.Description.GetDefault(); d != nil {
				a.fallback = textValue(formatDuration(int64(d.AsDuration())))
			}
			all = append(all, a)
		}
	}
	return all
}
