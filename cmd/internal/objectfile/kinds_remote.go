package objectfile

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/meta/field"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func parseRemote(e *entry) []*adminv1.Object {
	e.expect("remotes", "name", "url", "user", "password", "ca", "client_cert", "client_key",
		"ecr", "aws_region", "aws_role", "aws_external_id", "requests", "bandwidth", "shared")
	e.require("name", "url")
	spec := &adminv1.RemoteSpec{
		Url:               e.word("url"),
		User:              e.word("user"),
		Password:          e.secret("password", PlainText),
		Ca:                e.certificates("ca", CACertificates),
		ClientCertificate: e.certificates("client_cert", PEM),
		ClientKey:         e.secret("client_key", PEM),
		Ecr:               e.flag("ecr"),
		AwsRegion:         e.word("aws_region"),
		AwsRole:           e.word("aws_role"),
		AwsExternalId:     e.secret("aws_external_id", PlainText),
		RequestsPerSecond: e.requests("requests"),
		BytesPerSecond:    e.bandwidth("bandwidth"),
		Shared:            e.flag("shared"),
	}
	if redact.Finds(spec.GetUrl()) {
		e.Fail(e.keys["url"].Line, "url", "contains a login: use the keys user and password")
	}
	// A user needs a password, and a certificate needs a key. If the entry omits them, the stored ones are kept.
	if spec.GetUser() != "" && e.keys["password"] == nil {
		spec.Password = nil
	}
	if spec.GetClientCertificate() != "" && e.keys["client_key"] == nil {
		spec.ClientKey = nil
	}
	return one(e.word("name"), &adminv1.Object{Spec: &adminv1.Object_Remote{Remote: spec}})
}

func formatRemote(m mapping, o *adminv1.Object) {
	spec := o.GetRemote()
	m.word("name", o.GetName())
	m.word("url", spec.GetUrl())
	m.word("user", spec.GetUser())
	m.secret("password", spec.GetPassword())
	m.block("ca", spec.GetCa())
	m.block("client_cert", spec.GetClientCertificate())
	m.secret("client_key", spec.GetClientKey())
	m.flag("ecr", spec.GetEcr())
	m.word("aws_region", spec.GetAwsRegion())
	m.word("aws_role", spec.GetAwsRole())
	m.secret("aws_external_id", spec.GetAwsExternalId())
	m.requests("requests", spec.GetRequestsPerSecond())
	m.bandwidth("bandwidth", spec.GetBytesPerSecond())
	m.flag("shared", spec.GetShared())
}

// CachePattern returns the repository pattern of the pull-through cache with a prefix.
func CachePattern(prefix string) string {
	if strings.Contains(prefix, "*") {
		return prefix
	}
	return strings.TrimSuffix(prefix, "/") + "/" + policy.Everything
}

// CanMatchUpstream returns false if none of a cache's allow patterns can match a repository below its upstream path.
func CanMatchUpstream(allow []string, upstream string) bool {
	prefix := upstream + "/"
	return upstream == "" || slices.ContainsFunc(allow, func(pattern string) bool {
		literal, _, open := strings.Cut(pattern, "*")
		return strings.HasPrefix(literal, prefix) || (open && strings.HasPrefix(prefix, literal))
	})
}

func parseCache(e *entry) []*adminv1.Object {
	e.expect("caches", "prefix", "remote", "upstream", "allow", "ns",
		"tag_ttl", "max_stale", "keep", "size", "min_age", "keep_removed_tags")
	e.require("prefix", "remote", "allow")
	spec := &adminv1.CacheSpec{
		Remote: e.word("remote"), Upstream: strings.Trim(e.word("upstream"), "/"), Allow: e.list("allow"),
		Fresh: e.duration("tag_ttl"), Stale: e.period("max_stale"), Keep: e.period("keep"), Size: e.size("size"),
		MinAge: e.period("min_age"), KeepRemovedTags: e.flag("keep_removed_tags"),
	}
	for _, registry := range e.list("ns") {
		spec.Namespaces = append(spec.Namespaces, strings.ToLower(registry))
	}
	if len(spec.GetAllow()) > 0 && !CanMatchUpstream(spec.GetAllow(), spec.GetUpstream()) {
		e.Fail(e.keys["allow"].Line, "allow", "matches no repository: use patterns of upstream names, which all start with %.80s/",
			spec.GetUpstream())
	}
	if spec.GetSize() > 0 && spec.GetSize() < 1<<20 {
		e.Unexpected(e.keys["size"], "size", "a size of at least 1MiB, such as 500GiB, or none")
	}
	return one(CachePattern(e.word("prefix")), &adminv1.Object{Spec: &adminv1.Object_Cache{Cache: spec}})
}

func formatCache(m mapping, o *adminv1.Object) {
	spec := o.GetCache()
	m.word("prefix", strings.TrimSuffix(o.GetName(), "/"+policy.Everything))
	m.word("remote", spec.GetRemote())
	m.word("upstream", spec.GetUpstream())
	m.list("allow", spec.GetAllow())
	m.list("ns", spec.GetNamespaces())
	m.duration("tag_ttl", spec.GetFresh(), 30*units.Second)
	m.duration("max_stale", spec.GetStale(), 0)
	m.duration("keep", spec.GetKeep(), 7*units.Day)
	m.size("size", spec.GetSize())
	m.duration("min_age", spec.GetMinAge(), 0)
	m.flag("keep_removed_tags", spec.GetKeepRemovedTags())
}

// OverwriteModes are the values of a mirror's overwrite setting, indexed by metav1.Overwrite.
var OverwriteModes = []string{"older", "always", "never"}

// SetMirrorRoute sets the direction, the remote and the repositories of a rule.
func SetMirrorRoute(rule *metav1.MirrorRule, source, target string) error {
	if strings.Contains(source+" "+target, "://") {
		return errors.New("got a URL, expected the name of a remote before the colon: create one with `pontoon remote create`")
	}
	rule.Pull = strings.Contains(source, ":")
	if rule.GetPull() == strings.Contains(target, ":") {
		return field.See(errors.New("exactly one of source and target must start with REMOTE:; tags are selected separately"), "tags")
	}
	if rule.GetPull() {
		source, target = target, source
	}
	rule.Repositories = source
	rule.Remote, rule.RemoteRepositories, _ = strings.Cut(target, ":")
	if rule.GetRepositories() == "" || rule.GetRemote() == "" {
		return errors.New("the local repository pattern or the remote name is empty")
	}
	return nil
}

// MirrorRoute returns the source and the target that SetMirrorRoute reads as the route of r.
func MirrorRoute(r *metav1.MirrorRule) (source, target string) {
	local, remote := r.GetRepositories(), r.GetRemote()+":"+r.GetRemoteRepositories()
	if r.GetPull() {
		return remote, local
	}
	return local, remote
}

func parseMirror(e *entry) []*adminv1.Object {
	e.expect("replications", "name", "source", "target", "tags", "except_tags",
		"schedule", "events", "overwrite", "delete", "bandwidth", "requests", "paused")
	e.require("name", "source", "target")
	rule := &metav1.MirrorRule{}
	if source, target := e.word("source"), e.word("target"); e.Err() == nil {
		if err := SetMirrorRoute(rule, source, target); err != nil {
			hint := ""
			if related := field.Of(err).Related; len(related) > 0 {
				hint = " (see the key " + related[0] + ")"
			}
			e.Fail(e.keys["target"].Line, "target", "%v%s", err, hint)
		}
	}
	rule.Tags, rule.ExceptTags, rule.Schedule = e.list("tags"), e.list("except_tags"), e.word("schedule")
	rule.Events = e.flag("events") || (e.keys["events"] == nil && !rule.GetPull())
	rule.Overwrite, rule.Deletes = metav1.Overwrite(e.choice("overwrite", OverwriteModes...)), e.flag("delete")
	rule.BytesPerSecond, rule.RequestsPerSecond = e.bandwidth("bandwidth"), e.requests("requests")
	return one(e.word("name"), &adminv1.Object{
		Spec: &adminv1.Object_Mirror{Mirror: &adminv1.MirrorSpec{Rule: rule, Paused: e.optionalFlag("paused")}},
	})
}

func formatMirror(m mapping, o *adminv1.Object) {
	rule := o.GetMirror().GetRule()
	source, target := MirrorRoute(rule)
	m.word("name", o.GetName())
	m.word("source", source)
	m.word("target", target)
	m.list("tags", rule.GetTags())
	m.list("except_tags", rule.GetExceptTags())
	m.word("schedule", rule.GetSchedule())
	m.literal(rule.GetEvents() == rule.GetPull(), "events", strconv.FormatBool(rule.GetEvents()))
	if i := int(rule.GetOverwrite()); i > 0 && i < len(OverwriteModes) {
		m.word("overwrite", OverwriteModes[i])
	}
	m.flag("delete", rule.GetDeletes())
	m.bandwidth("bandwidth", rule.GetBytesPerSecond())
	m.requests("requests", rule.GetRequestsPerSecond())
	m.flag("paused", o.GetMirror().GetPaused())
}
