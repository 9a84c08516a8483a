package objectfile

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/accessfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Unrestricted is the value of move and delete in immutable tags that does not restrict the action.
const Unrestricted = "anyone"

func parseProject(e *entry) []*adminv1.Object {
	e.expect("projects", "name", "description", "visibility")
	e.require("name")
	spec := &adminv1.ProjectSpec{Public: e.choice("visibility", "private", "public") == 1}
	if n := e.keys["description"]; n != nil && !yamlfile.Null(n) {
		spec.Description = trimBlock(e.word("description"))
	}
	return one(e.word("name"), &adminv1.Object{Spec: &adminv1.Object_Project{Project: spec}})
}

// trimBlock removes the newline that YAML adds to a text that is written after > or |.
func trimBlock(text string) string { return strings.TrimRight(text, "\n") }

func formatProject(m mapping, o *adminv1.Object) {
	m.word("name", o.GetName())
	m.word("description", o.GetProject().GetDescription())
	m.literal(o.GetProject().GetPublic(), "visibility", "public")
}

func formatMember(m mapping, o *adminv1.Object) { m.word("role", o.GetMember().GetRole()) }

func formatGroup(m mapping, o *adminv1.Object) {
	m.set("members", yamlfile.Words(o.GetGroup().GetMembers()))
}

func parseAccessRule(e *entry) []*adminv1.Object {
	rule := accessfile.ParseRule(e.Reader, e.node)
	e.peek()
	e.require("name", "who", "role", "repositories")
	if proto.Equal(rule, policy.Initial().GetRules()[0]) { // `pontoon access show` prints it, and no source manages it
		return nil
	}
	return one(rule.GetName(), &adminv1.Object{Spec: &adminv1.Object_AccessRule{AccessRule: rule}})
}

func formatAccessRule(m mapping, o *adminv1.Object) {
	rule := proto.CloneOf(o.GetAccessRule())
	rule.Name = o.GetName()
	m.include(accessfile.FormatRule(rule))
}

func parseInitialRule(e *entry) []*adminv1.Object {
	e.keys = yamlfile.Section{sectionInitial: e.node}
	if !e.flag(sectionInitial) {
		return nil
	}
	return one(policy.InitialName, &adminv1.Object{Spec: &adminv1.Object_InitialRule{InitialRule: &adminv1.InitialRuleSpec{Removed: true}}})
}

func parseRobot(e *entry) []*adminv1.Object {
	robot := accessfile.ParseRobot(e.Reader, e.node,
		"role", "repositories", "tags", "secret", "secret_expires", "disabled", "owner", "owner_may_enable")
	e.peek()
	e.require("name")
	spec := &adminv1.RobotSpec{
		Description: trimBlock(robot.GetDescription()), From: robot.GetFrom(), Trust: robot.GetTrust(),
		Role: e.word("role"), Repositories: e.list("repositories"), Tags: e.list("tags"), Disabled: e.optionalFlag("disabled"),
		Secret: e.secretOrKeep("secret", PlainText), SecretExpires: e.timestamp("secret_expires"),
		OwnerMayEnable: e.optionalFlag("owner_may_enable"),
	}
	if spec.GetSecretExpires() != nil && e.keys["secret"] == nil {
		e.warn("secret_expires", "has no effect without the key secret")
	}
	if secret := spec.GetSecret().GetValue(); secret != "" {
		if owner, _, ok := policy.ParseSecret(secret); !ok || owner != policy.KindRobot {
			e.Fail(e.keys["secret"].Line, "secret",
				"is not in the format of a robot's secret: create one with `pontoon robot generate-secret`")
		}
	}
	return one(robot.GetName(), &adminv1.Object{Owner: e.list("owner"), Spec: &adminv1.Object_Robot{Robot: spec}})
}

// timestamp reads a date or a time, by default in UTC. It returns nil for an absent key.
func (e *entry) timestamp(key string) *timestamppb.Timestamp {
	n := e.keys[key]
	if n == nil {
		return nil
	}
	if at, ok := verb.ParseTime(n.Value, time.UTC); ok {
		return timestamppb.New(at)
	}
	e.Unexpected(n, key, "a date such as 2030-01-31, or a time such as 2030-01-31T12:00:00Z")
	return nil
}

func formatRobot(m mapping, o *adminv1.Object) {
	spec := o.GetRobot()
	m.include(accessfile.FormatRobot(&metav1.Robot{
		Name:        o.GetName(),
		Description: spec.GetDescription(),
		From:        spec.GetFrom(),
		Trust:       spec.GetTrust(),
	}))
	m.word("role", spec.GetRole())
	m.list("repositories", spec.GetRepositories())
	m.list("tags", spec.GetTags())
	m.secret("secret", spec.GetSecret())
	if expires := spec.GetSecretExpires(); expires != nil {
		m.word("secret_expires", expires.AsTime().Format(time.RFC3339Nano))
	}
	m.flag("disabled", spec.GetDisabled())
	m.flag("owner_may_enable", spec.GetOwnerMayEnable())
}

func parseProtection(e *entry) []*adminv1.Object {
	p := accessfile.ParseProtection(e.Reader, policy.SectionProtect, e.node, "owner")
	e.peek()
	e.require("name")
	return one(p.GetName(), &adminv1.Object{Owner: e.list("owner"), Spec: &adminv1.Object_TagProtection{TagProtection: p}})
}

func formatProtection(m mapping, o *adminv1.Object) {
	p := proto.CloneOf(o.GetTagProtection())
	p.Name = o.GetName()
	m.include(accessfile.FormatProtection(p))
}

// parseImmutableTags has the defaults of `pontoon project immutable add`: nobody may move or delete the tags.
func parseImmutableTags(e *entry) []*adminv1.Object {
	p := accessfile.ParseProtection(e.Reader, "immutable_tags", e.node, "owner")
	e.peek()
	e.require("name", "tags")
	if p.GetName() != "" && !strings.Contains(p.GetName(), "/") {
		e.Unexpected(e.keys["name"], "name", "PROJECT/NAME")
	}
	replaceExempt(p, nil, []string{policy.Nobody})
	replaceExempt(p, []string{Unrestricted}, nil)
	return one(p.GetName(), &adminv1.Object{Owner: e.list("owner"), Spec: &adminv1.Object_ImmutableTags{ImmutableTags: p}})
}

func formatImmutableTags(m mapping, o *adminv1.Object) {
	p := proto.CloneOf(o.GetImmutableTags())
	p.Name = o.GetName()
	replaceExempt(p, nil, []string{Unrestricted})
	m.include(accessfile.FormatProtection(p))
}

// replaceExempt replaces the subjects that may move or delete tags, where they equal from.
func replaceExempt(p *metav1.Protection, from, to []string) {
	for _, exempt := range []*[]string{&p.Move, &p.Delete} {
		if slices.Equal(*exempt, from) {
			*exempt = to
		}
	}
}
