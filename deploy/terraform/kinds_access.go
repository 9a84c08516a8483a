package main

import (
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var projectKind = kind{
	"project", metav1.ObjectKind_OBJECT_KIND_PROJECT, "team",
	"A [project](../admin/projects.md). It cannot be destroyed while it has images.",
	func(o *adminv1.Object) []attribute {
		p := orNew(o.GetProject())
		o.Spec = &adminv1.Object_Project{Project: p}
		return []attribute{
			objectName(o, "The first component of the names of its repositories."),
			text("description", &p.Description, "One line."),
			either("visibility", &p.Public, "private", "public", "`public` lets anybody list and pull without a login."),
		}
	},
}

var memberKind = kind{
	"member", metav1.ObjectKind_OBJECT_KIND_MEMBER, "team/user:ann",
	"A role on all repositories of a [project](../admin/projects.md).",
	func(o *adminv1.Object) []attribute {
		m := orNew(o.GetMember())
		o.Spec = &adminv1.Object_Member{Member: m}
		project, subject, _ := strings.Cut(o.GetName(), "/")
		return []attribute{
			formatted("project", func() string { return project }, func(s string) error {
				project, o.Name = s, s+"/"
				if strings.Contains(s, "/") {
					return unexpected(s, "the name of a project")
				}
				return nil
			}, "The project.").identity(),
			formatted("subject", func() string { return subject }, func(s string) error { o.Name = project + "/" + s; return nil },
				"`user:NAME`, `group:NAME`, `robot:NAME`, `robot:PROJECT/NAME`, `login:SOURCE` or `everybody`.").identity(),
			text("role", &m.Role, docRole).required(),
		}
	},
}

var robotKind = kind{
	"robot", metav1.ObjectKind_OBJECT_KIND_ROBOT, "team/ci",
	"A [robot account](../admin/robot-accounts.md) and its secret.",
	func(o *adminv1.Object) []attribute {
		r := orNew(o.GetRobot())
		o.Spec, r.Disabled = &adminv1.Object_Robot{Robot: r}, orNew(r.Disabled)
		return []attribute{
			objectName(o, "`PROJECT/NAME`, or `NAME` for a robot that gets its permissions from access rules."),
			text("description", &r.Description, "One line."),
			text("role", &r.Role, "The role of a project's robot."),
			texts("repositories", &r.Repositories, "Limits `role` to these repository patterns. Defaults to the whole project."),
			texts("tags", &r.Tags, "Limits pushes and deletions to these tag patterns."),
			texts("from", &r.From, "The addresses and CIDR ranges from which it may connect. Defaults to all."),
			trust(&r.Trust),
			boolean("disabled", r.Disabled, "Rejects its logins."),
			robotSecret(r, "A secret from `pontoon robot generate-secret`, or `\"\"` for none. "+
				"If it is omitted, a secret is generated, unless the robot has `trust`."),
		}
	},
}

func trust(field *[]*metav1.Trust) attribute {
	claimsType := tftypes.Map{ElementType: textSet}
	entryType := tftypes.Object{AttributeTypes: map[string]tftypes.Type{"issuer": tftypes.String, "claims": claimsType}}
	t := tftypes.Set{ElementType: entryType}
	return attribute{
		name: "trust", typ: t,
		doc: "The [ID tokens](../admin/auth/workloads.md) that a robot outside of projects may log in with, such as " +
			"`[{ issuer = \"github\", claims = { repository_id = [\"74\"] } }]`.",
		get: func() tftypes.Value {
			entries := []tftypes.Value{}
			for _, one := range *field {
				claims := values{}
				for _, c := range one.GetClaims() {
					claims[c.GetName()] = textSetValue(c.GetValues())
				}
				entry := values{"issuer": textValue(one.GetIssuer()), "claims": claims.as(claimsType)}.as(entryType)
				if !slices.ContainsFunc(entries, entry.Equal) {
					entries = append(entries, entry)
				}
			}
			return tftypes.NewValue(t, entries)
		},
		set: func(v tftypes.Value) error {
			for _, element := range elementsOf(v) {
				entry := valuesOf(element)
				one, claims := &metav1.Trust{Issuer: textOf(entry["issuer"])}, valuesOf(entry["claims"])
				for _, name := range slices.Sorted(maps.Keys(claims)) {
					one.Claims = append(one.Claims, &metav1.Claim{Name: name, Values: textsOf(claims[name])})
				}
				*field = append(*field, one)
			}
			return nil
		},
	}
}

var immutableTagsKind = kind{
	"immutable_tags", metav1.ObjectKind_OBJECT_KIND_IMMUTABLE_TAGS, "team/releases",
	"A project's rule for [immutable tags](../admin/immutable-tags.md).",
	func(o *adminv1.Object) []attribute {
		p := orNew(o.GetImmutableTags())
		o.Spec = &adminv1.Object_ImmutableTags{ImmutableTags: p}
		return []attribute{
			ruleName(o, docProjectName),
			texts("repositories", &p.Repositories, "Repository patterns. Defaults to the whole project."),
			texts("tags", &p.Tags, "Tag patterns.").required(),
			texts("except_tags", &p.ExceptTags, docExceptTags),
			allowedTo("move", &p.Move),
			allowedTo("delete", &p.Delete),
		}
	},
}

// allowedTo returns the attribute for the subjects that may still move or delete immutable tags. No subjects means anyone.
func allowedTo(action string, field *[]string) attribute {
	anyone := textSetValue([]string{"anyone"})
	plain := texts(action, field,
		"The subjects that may still "+action+" the tags, `nobody`, or `anyone` with the permission.").or("nobody")
	a := plain
	a.get = func() tftypes.Value {
		if len(*field) == 0 {
			return anyone
		}
		return plain.get()
	}
	a.set = func(v tftypes.Value) error {
		if v.Equal(anyone) {
			return nil
		}
		return plain.set(v)
	}
	return a
}

var groupKind = kind{
	"group", metav1.ObjectKind_OBJECT_KIND_GROUP, "release",
	"A group of the [access rules](../admin/rbac.md).",
	func(o *adminv1.Object) []attribute {
		g := orNew(o.GetGroup())
		o.Spec = &adminv1.Object_Group{Group: g}
		return []attribute{
			objectName(o, "The name, without `group:`."),
			texts("members", &g.Members, "Subjects, such as `user:ann` or `robot:ci`."),
		}
	},
}

var accessRuleKind = kind{
	"access_rule", metav1.ObjectKind_OBJECT_KIND_ACCESS_RULE, "readers",
	"An [access rule](../admin/rbac.md), which may cover several projects.",
	func(o *adminv1.Object) []attribute {
		r := orNew(o.GetAccessRule())
		o.Spec = &adminv1.Object_AccessRule{AccessRule: r}
		return []attribute{
			objectName(o, "Any name. A project's admin must use `PROJECT/NAME`."),
			texts("who", &r.Who, "Subjects, such as `user:ann`, `group:release`, `everybody` or `anonymous`.").required(),
			text("role", &r.Role, docRole).required(),
			texts("repositories", &r.Repositories, docRepositories).required(),
			texts("tags", &r.Tags, "Limits pushes and deletions to these tag patterns."),
		}
	},
}

var tagProtectionKind = kind{
	"tag_protection", metav1.ObjectKind_OBJECT_KIND_TAG_PROTECTION, "releases",
	"A [tag protection](../admin/immutable-tags.md) of the access rules, which may cover several projects.",
	func(o *adminv1.Object) []attribute {
		p := orNew(o.GetTagProtection())
		o.Spec = &adminv1.Object_TagProtection{TagProtection: p}
		return []attribute{
			ruleName(o, "Any name. A project's admin must use `PROJECT/NAME`."),
			texts("repositories", &p.Repositories, docRepositories).required(),
			texts("tags", &p.Tags, "Tag patterns.").required(),
			texts("except_tags", &p.ExceptTags, docExceptTags),
			texts("move", &p.Move, "The subjects that may move the tags, or `nobody`. Defaults to no restriction."),
			texts("delete", &p.Delete, "The subjects that may delete the tags, or `nobody`. Defaults to no restriction."),
		}
	},
}
