package objectfile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// kind describes how the objects of one kind are written.
type kind struct {
	id metav1.ObjectKind
	// noun names the kind in messages, and section is its top-level key in an export. See also plainSections.
	noun, section string
	// parse reads a list entry. It is nil if the section is not a list.
	parse func(*entry) []*adminv1.Object
	// format writes the keys of an object. In a list entry, the first key is the name.
	format func(mapping, *adminv1.Object)
	// keys maps the fields of the API to keys, where they differ.
	keys map[string]string
}

// kinds lists all kinds, in the order of an export.
var kinds = []kind{
	{metav1.ObjectKind_OBJECT_KIND_PROJECT, "project", "projects", parseProject, formatProject, map[string]string{"public": "visibility"}},
	{metav1.ObjectKind_OBJECT_KIND_MEMBER, "member", sectionMembers, nil, formatMember, nil},
	{metav1.ObjectKind_OBJECT_KIND_GROUP, "group", policy.SectionGroups, nil, formatGroup, nil},
	{metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE, "access rule", policy.SectionRules, parseAccessRule, formatAccessRule, nil},
	{
		metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE, "removal of the access rule", sectionInitial, nil, func(mapping, *adminv1.Object) {},
		map[string]string{"removed": sectionInitial},
	},
	{metav1.ObjectKind_OBJECT_KIND_ROBOT, "robot", policy.SectionRobots, parseRobot, formatRobot, nil},
	{metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION, "tag protection", policy.SectionProtect, parseProtection, formatProtection, nil},
	{metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS, "immutable tags", "immutable_tags", parseImmutableTags, formatImmutableTags, nil},
	{metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE, "retention schedule", sectionRetention, nil, formatRetentionSchedule, nil},
	{metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE, "retention rule", sectionRetention, nil, formatRetentionRule, map[string]string{
		"keep_always": "keep", "keep_newest": "newest", "keep_last_pulled": "last_pulled", "count_images": "count",
		"keep_pushed": "pushed", "keep_pulled": "pulled", "delete_after": "delete", "registry_file": "registry_wide",
	}},
	{metav1.ObjectKind_OBJECT_KIND_SIGNER, "signer", "signers", parseSigner, formatSigner, map[string]string{
		"except": "except_repositories",
	}},
	{metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE, "signature policy", "require",
		parseSignatureRule, formatSignatureRule, map[string]string{
			"signers": "signed_by", "all": "signed_by_all", "refuse_pulls": "pulls",
		}},
	{metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE, "vulnerability policy", "gates",
		parseVulnerabilityRule, formatVulnerabilityRule, map[string]string{
			"grace_days":              "grace",
			"refuse_pulls":            "pulls",
			"deny_unscanned":          "unscanned",
			"deny_project_exemptions": "project_exemptions",
			"allow_pushes":            "pushes",
		}},
	{metav1.ObjectKind_OBJECT_KIND_QUOTA, "quota", "quotas", parseQuota, formatQuota, map[string]string{
		"name":    "project",
		"held":    "trash",
		"unnamed": "unreferenced",
	}},
	{metav1.ObjectKind_OBJECT_KIND_REMOTE, "remote", "remotes", parseRemote, formatRemote, map[string]string{
		"requests_per_second": "requests", "bytes_per_second": "bandwidth", "client_certificate": "client_cert",
	}},
	{metav1.ObjectKind_OBJECT_KIND_CACHE, "cache", "caches", parseCache, formatCache, map[string]string{
		"name": "prefix", "repositories": "prefix", "namespaces": "ns", "fresh": "tag_ttl", "stale": "max_stale",
	}},
	{metav1.ObjectKind_OBJECT_KIND_MIRROR, "replication rule", "mirrors", parseMirror, formatMirror, map[string]string{
		"requests_per_second": "requests", "bytes_per_second": "bandwidth", "deletes": "delete", "pull": "source",
		"repositories": "source", "remote": "target", "remote_repositories": "target",
	}},
	{metav1.ObjectKind_OBJECT_KIND_WEBHOOK, "webhook", "webhooks", parseWebhook, formatWebhook, nil},
	{metav1.ObjectKind_OBJECT_KIND_EXEMPTION, "exemption", "exemptions", parseExemption, formatExemption, nil},
	{metav1.ObjectKind_OBJECT_KIND_DESCRIPTION, "description", "descriptions", parseDescription, formatDescription, map[string]string{
		"name": "repository",
	}},
}

// sectionKeys returns the top-level keys, in both spellings.
func sectionKeys() (keys []string) {
	for _, k := range kinds {
		keys = append(keys, plainSection(k.section), k.section)
	}
	return slices.Compact(keys)
}

// findKind returns a kind without a format if id is from a later release.
func findKind(id metav1.ObjectKind) kind {
	if i := slices.IndexFunc(kinds, func(k kind) bool { return k.id == id }); i >= 0 {
		return kinds[i]
	}
	return kind{id: id, noun: "object"}
}

// kindOf returns the kind of an object, or 0 if it is from a later release.
func kindOf(o *adminv1.Object) metav1.ObjectKind {
	m := o.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().ByName("spec")); field != nil {
		return metav1.ObjectKind(field.Number() - 10) // see Object.spec
	}
	return 0
}

// Label returns the kind and name of an object, for messages.
func Label(id metav1.ObjectKind, name string) string {
	return findKind(id).noun + " " + units.Escape(units.Excerpt(name, 300))
}

// keyOfField returns the key that sets a field of the API, such as rule.remote.
func keyOfField(o *adminv1.Object, field string) string {
	key, _, _ := strings.Cut(strings.TrimPrefix(field, "rule."), ".")
	key = cmp.Or(findKind(kindOf(o)).keys[key], key)
	switch {
	case key == "signed_by" && o.GetSignatureRule().GetAll():
		return "signed_by_all"
	case key == "source" && o.GetMirror().GetRule().GetPull():
		return "target"
	case key == "target" && o.GetMirror().GetRule().GetPull():
		return "source"
	}
	return key
}
