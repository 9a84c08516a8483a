package main

import (
	"slices"

	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"google.golang.org/protobuf/proto"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// kind describes a resource type.
type kind struct {
	// name is the type's name without the prefix pontoon_.
	name string
	id   metav1.ObjectKind
	// example is the import ID of an object.
	example string
	doc     string
	// bind returns the attributes, bound to the fields of o. It gives o a spec of this kind if it has none.
	bind func(o *adminv1.Object) []attribute
}

var kinds = []kind{
	projectKind, memberKind, robotKind, immutableTagsKind, groupKind, accessRuleKind, tagProtectionKind,
	quotaKind, retentionRuleKind, retentionScheduleKind, signerKind, signatureRuleKind, vulnerabilityRuleKind,
	remoteKind, cacheKind, mirrorKind, webhookKind,
}

// attributes returns the attributes of an empty object.
func (k kind) attributes() []attribute { return k.bind(&adminv1.Object{}) }

// decode converts values to an object. The error is an *attributeError.
func (k kind) decode(v values) (*adminv1.Object, error) {
	o := &adminv1.Object{}
	return o, setAll(k.bind(o), v)
}

// encode converts an object to values in their canonical spelling.
func (k kind) encode(o *adminv1.Object) values { return getAll(k.bind(proto.CloneOf(o))) }

// canonical returns the canonical spelling of values, with defaults for empty ones. The result for secrets and for unknown
// values is meaningless.
func (k kind) canonical(v values) (values, error) {
	o, err := k.decode(v)
	return k.encode(o), err
}

// Descriptions that several kinds share.
const (
	docProjectName  = "`PROJECT/NAME`."
	docAnyName      = "`PROJECT/NAME`, or `NAME` for the whole registry."
	docRepositories = "Repository patterns, such as `team/**`."
	docTags         = "Tag patterns. Defaults to all tags."
	docExceptTags   = "Patterns of tags to exclude."
	docRole         = "A role, such as `viewer`, `developer`, `maintainer` or `admin`."
)

func objectName(o *adminv1.Object, doc string) attribute {
	return text("name", &o.Name, doc).identity()
}

// ruleName returns the name of a rule that applies to existing tags. Within a project, one request renames the rule. A replacement
// would leave the tags without the rule for a moment, or permanently if the new rule is rejected.
func ruleName(o *adminv1.Object, doc string) attribute {
	a := objectName(o, doc)
	a.renames = true
	a.replaces = func(before, after tftypes.Value) bool {
		return !after.IsKnown() || projectOf(textOf(before)) != projectOf(textOf(after))
	}
	return a
}

// isRule reports whether the kind's name is a ruleName.
func (k kind) isRule() bool {
	return slices.ContainsFunc(k.attributes(), func(a attribute) bool { return a.renames })
}
