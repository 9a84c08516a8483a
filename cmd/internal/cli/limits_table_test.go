package cli

import (
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// requestLimit is the number of objects in one apply. It is the limit of objects that are spread over projects.
	requestLimit = 20_000
	// objectsInProject is the number of such objects in each project.
	objectsInProject = 4
)

// objectLimit is one limit of a kind of object. In its texts, # is the number of an object, and $team is its project.
type objectLimit struct {
	// scope is "registry", "project" for the project shop, or "request" for many projects.
	scope string
	// count is the number of objects that fit. For a limit of bytes, it depends on the size of entry and of tenantRules.
	count int
	// entry is one object in the kind's section.
	entry string
	// needs is a document with other objects. It is applied first, for each project if it contains $team.
	needs string
}

const (
	teamProject = "projects: [{name: $team}]\n"
	teamRemote  = "remotes: [{name: $team/up, url: '$upstream'}]\n"
	shopRemote  = "remotes: [{name: shop/up, url: '$upstream'}]\n"
	otherRemote = "remotes: [{name: up, url: '$upstream'}]\n"
	// lowGate makes pushes and pulls read the exemptions. isolationScanner reports CVE-2024-3094.
	lowGate = "vulnerability_policies: [{name: low, repositories: '**', tags: v*, severity: low, pulls: deny}]\n" +
		"exemptions: [{name: xz, id: CVE-2024-3094, reason: unused, until: '$tomorrow'}]\n"
)

// objectLimits has the section and the limits of each kind.
var objectLimits = map[metav1.ObjectKind]struct {
	section string
	limits  []objectLimit
}{
	metav1.ObjectKind_OBJECT_KIND_PROJECT: {"projects:", []objectLimit{
		{"registry", 50_000, "- {name: p#, visibility: public}", ""},
	}},
	metav1.ObjectKind_OBJECT_KIND_MEMBER: {"members:", []objectLimit{
		{"project", 1000, "shop: {user:u#: developer}", ""},
		{"request", requestLimit, "$team: {user:u#: developer}", teamProject},
	}},
	metav1.ObjectKind_OBJECT_KIND_GROUP: {"groups:", []objectLimit{
		{"registry", 15_879, "g#: [user:a#, user:b#, user:c#, user:till-admin]", ""},
	}},
	metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE: {"rules:", []objectLimit{
		{"registry", 17_763, "- {name: r#, who: [user:u#, user:till-admin], role: viewer, repositories: p#/**}", ""},
		{"project", 9995, "- {name: r#, who: user:u#, role: viewer, repositories: shop/r#}", ""}, // tenantRules has 5 patterns
	}},
	metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE: {"remove_initial_rule:", []objectLimit{
		{"registry", 1, "true", ""},
	}},
	metav1.ObjectKind_OBJECT_KIND_ROBOT: {"robots:", []objectLimit{
		{"registry", 17_763, "- {name: r#, description: Deploys to both production clusters, from: 10.0.0.0/8}", ""},
		{"project", 200, "- {name: shop/r#, role: developer}", ""},
		{"request", requestLimit, "- {name: $team/r#, role: developer}", teamProject},
	}},
	metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION: {"protect:", []objectLimit{
		{"registry", 17_763, "- {name: t#, repositories: p#/**, tags: [v*, release], move: user:u#, delete: nobody}", ""},
		{"project", 499, "- {name: t#, repositories: shop/**, tags: v*, move: nobody}", ""}, // tenantRules has another
	}},
	metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS: {"immutable_tags:", []objectLimit{
		{"project", 100, "- {name: shop/t#, tags: v*}", ""},
		{"request", requestLimit, "- {name: $team/t#, tags: v*}", teamProject},
	}},
	metav1.ObjectKind_OBJECT_KIND_RETENTION_RULE: {"retention:\n rules:", []objectLimit{
		{"registry", 11_650, "- {name: r#, repositories: [shop/**, p#/**], tags: v*, keep: {newest: 10}, delete: {after: 30d}}", ""},
		{"request", requestLimit, "- {name: r#, repositories: $team/**, tags: v*, keep: {newest: 10}, delete: {after: 30d}}", teamProject},
	}},
	metav1.ObjectKind_OBJECT_KIND_RETENTION_SCHEDULE: {"retention:\n projects:", []objectLimit{
		{"request", requestLimit, "p#: {schedule: '@daily'}", "projects: [{name: p#}]"},
	}},
	metav1.ObjectKind_OBJECT_KIND_SIGNER: {"signers:", []objectLimit{
		{"registry", 64, "- {name: s#, key: $key}", ""},
		{"project", 64, "- {name: shop/s#, key: $key}", ""},
		{"request", requestLimit, "- {name: $team/s#, key: $key}", teamProject},
	}},
	metav1.ObjectKind_OBJECT_KIND_SIGNATURE_RULE: {"signature_policies:", []objectLimit{
		{"registry", 200, "- {name: s#, repositories: '**', tags: s#-*, signed_by: key}", "signers: [{name: key, key: $key}]"},
		{"project", 200, "- {name: shop/s#, tags: s#-*, signed_by: key}", "signers: [{name: shop/key, key: $key}]"},
		{"request", requestLimit, "- {name: $team/s#, tags: v*, signed_by: key}", teamProject + "signers: [{name: $team/key, key: $key}]"},
	}},
	metav1.ObjectKind_OBJECT_KIND_VULNERABILITY_RULE: {"vulnerability_policies:", []objectLimit{
		{"registry", 200, "- {name: v#, repositories: '**', tags: v*, severity: critical, pulls: deny}", ""},
		{"project", 200, "- {name: shop/v#, tags: v*, severity: critical, pulls: deny}", ""},
		{"request", requestLimit, "- {name: $team/v#, tags: v*, severity: critical, pulls: deny}", teamProject},
	}},
	metav1.ObjectKind_OBJECT_KIND_QUOTA: {"quotas:", []objectLimit{
		{"request", requestLimit, "- {project: p#, bytes: 1GiB}", ""},
	}},
	metav1.ObjectKind_OBJECT_KIND_REMOTE: {"remotes:", []objectLimit{
		{"registry", 1000, "- {name: r#, url: '$upstream'}", ""},
		{"project", 20, "- {name: shop/r#, url: '$upstream'}", ""},
		{"request", requestLimit, "- {name: $team/r#, url: '$upstream'}", teamProject},
	}},
	metav1.ObjectKind_OBJECT_KIND_CACHE: {"caches:", []objectLimit{
		{"registry", 200, "- {prefix: c#, remote: up, allow: library/*}", otherRemote},
		{"project", 20, "- {prefix: shop/c#, remote: shop/up, allow: library/*}", shopRemote},
	}},
	metav1.ObjectKind_OBJECT_KIND_MIRROR: {"replications:", []objectLimit{
		{"registry", 200, "- {name: m#, source: '**', target: 'up:', tags: m#-*}", otherRemote},
		{"project", 20, "- {name: shop/m#, source: shop/**, target: 'shop/up:', tags: m#-*}", shopRemote},
		{"request", requestLimit, "- {name: $team/m#, source: $team/**, target: '$team/up:', tags: m#-*}", teamProject + teamRemote},
	}},
	metav1.ObjectKind_OBJECT_KIND_WEBHOOK: {"webhooks:", []objectLimit{
		{"registry", 1000, "- {name: w#, url: '$upstream', repositories: '**', tags: w#-*}", ""},
		{"project", 20, "- {name: shop/w#, url: '$upstream'}", ""},
		{"request", requestLimit, "- {name: $team/w#, url: '$upstream'}", teamProject},
	}},
	metav1.ObjectKind_OBJECT_KIND_EXEMPTION: {"exemptions:", []objectLimit{
		{"project", 500, "- {name: shop/e#, id: CVE-2025-#, reason: unused, until: '$tomorrow'}", lowGate},
		{"request", requestLimit, "- {name: $team/e#, id: CVE-2025-#, reason: unused, until: '$tomorrow'}", teamProject},
	}},
	metav1.ObjectKind_OBJECT_KIND_DESCRIPTION: {"descriptions:", []objectLimit{
		{"request", requestLimit, "- {repository: shop/r#, description: A service, readme: How to run it}", ""},
	}},
}

func kindName(kind metav1.ObjectKind) string {
	return strings.ToLower(strings.TrimPrefix(kind.String(), "OBJECT_KIND_"))
}

func TestEveryKindOfObjectHasALimitBenchmark(t *testing.T) {
	for number := range metav1.ObjectKind_name {
		if kind := metav1.ObjectKind(number); number != 0 && len(objectLimits[kind].limits) == 0 {
			t.Errorf("add the limits of %v to objectLimits", kind)
		}
	}
}
