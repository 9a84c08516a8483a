package main

import (
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestEveryObjectKindHasAResource(t *testing.T) {
	missing := map[int32]string{}
	for id, name := range metav1.ObjectKind_name {
		missing[id] = name
	}
	delete(missing, int32(metav1.ObjectKind_OBJECT_KIND_UNSPECIFIED))
	delete(missing, int32(metav1.ObjectKind_OBJECT_KIND_INITIAL_RULE)) // cannot be destroyed
	delete(missing, int32(metav1.ObjectKind_OBJECT_KIND_EXEMPTION))    // expires by itself
	delete(missing, int32(metav1.ObjectKind_OBJECT_KIND_DESCRIPTION))  // cannot be created before a push
	for _, k := range kinds {
		delete(missing, int32(k.id))
		o := &adminv1.Object{}
		k.bind(o)
		m := o.ProtoReflect()
		if spec := m.WhichOneof(m.Descriptor().Oneofs().ByName("spec")); spec.Number() != protoreflect.FieldNumber(k.id)+10 {
			t.Errorf("%s sends a %s", k.name, spec.Name())
		}
	}
	if len(missing) > 0 {
		t.Errorf("no resource for %v", missing)
	}
}

// An update replaces the whole object, so it would reset a field that has no attribute.
func TestEveryFieldHasAnAttribute(t *testing.T) {
	ignored := map[protoreflect.Name]bool{
		"name": true, "id": true, "owner": true,
		"registry_file": true, "secret_expires": true, "owner_may_enable": true, // the registry keeps these if they are absent
	}
	for _, k := range kinds {
		o := &adminv1.Object{}
		k.bind(o)
		empty := k.encode(o)
		var check func(m protoreflect.Message)
		check = func(m protoreflect.Message) {
			for i := range m.Descriptor().Fields().Len() {
				f := m.Descriptor().Fields().Get(i)
				if f.Name() == "rule" {
					check(m.Mutable(f).Message())
					continue
				}
				setExample(m, f)
				if f.Name() == "count_images" { // has no meaning alone
					setExample(m, m.Descriptor().Fields().ByName("keep_newest"))
					empty["keep"] = k.encode(&adminv1.Object{Spec: &adminv1.Object_RetentionRule{RetentionRule: &adminv1.RetentionRuleSpec{Rule: &metav1.RetentionRule{KeepNewest: 2}}}})["keep"]
				}
				if f.Name() == "all" {
					setExample(m, m.Descriptor().Fields().ByName("signers"))
				}
				shown := false
				for name, v := range k.encode(o) {
					shown = shown || !v.Equal(empty[name])
				}
				if !shown && !ignored[f.Name()] {
					t.Errorf("no attribute of %s shows %s", k.name, f.FullName())
				}
				proto.Reset(m.Interface())
				empty = k.encode(o)
			}
		}
		check(o.ProtoReflect().Mutable(o.ProtoReflect().Descriptor().Fields().ByNumber(protoreflect.FieldNumber(k.id) + 10)).Message())
	}
}

// setExample sets a field to a value other than its default.
func setExample(m protoreflect.Message, f protoreflect.FieldDescriptor) {
	switch {
	case f.IsList() && f.Message() != nil:
		m.Mutable(f).List().AppendMutable()
	case f.IsList():
		m.Mutable(f).List().Append(protoreflect.ValueOf("x"))
	case f.Message() != nil:
		setExample(m.Mutable(f).Message(), f.Message().Fields().Get(0))
	default:
		m.Set(f, protoreflect.ValueOf(map[protoreflect.Kind]any{
			protoreflect.BoolKind: true, protoreflect.StringKind: "x", protoreflect.BytesKind: []byte("x"), protoreflect.DoubleKind: 2.0,
			protoreflect.Int32Kind: int32(2), protoreflect.Uint32Kind: uint32(2), protoreflect.Int64Kind: int64(2), protoreflect.EnumKind: protoreflect.EnumNumber(2),
		}[f.Kind()]))
	}
}

func TestSizesAndDurationsAreNotRounded(t *testing.T) {
	for n, want := range map[int64]string{0: "0", 1: "1", 1 << 30: "1GiB", 1536 << 20: "1536MiB", 1<<30 + 1: "1073741825", 15e11: "1500GB"} {
		if back, _ := units.ParseBytes(formatSize(n)); formatSize(n) != want || back != n {
			t.Errorf("%d bytes: got %s, want %s", n, formatSize(n), want)
		}
	}
	for n, want := range map[int64]string{0: "0", 7 * units.Day: "7d", 90 * units.Minute: "1h30m", units.Day + units.Second: "24h0m1s", 15e8: "1.5s"} {
		if back, _ := units.ParseDuration(formatDuration(n)); formatDuration(n) != want || back != n {
			t.Errorf("%d ns: got %s, want %s", n, formatDuration(n), want)
		}
	}
}

func TestInvalidValuesAreExplained(t *testing.T) {
	count := func(n float64) tftypes.Value { return tftypes.NewValue(tftypes.Number, n) }
	after := func(s string) tftypes.Value {
		return values{"after": textValue(s)}.as(tftypes.Object{AttributeTypes: map[string]tftypes.Type{"after": tftypes.String}})
	}
	one := textSetValue([]string{"a"})
	for _, c := range []struct {
		kind   kind
		config values
		want   string
	}{
		{projectKind, values{"name": textValue("")}, "name: must not be empty"},
		{projectKind, values{"visibility": textValue("open")}, "expected private or public"},
		{memberKind, values{"project": textValue("a/b")}, "expected the name of a project"},
		{quotaKind, values{"bytes": textValue("5G")}, "expected a size"},
		{quotaKind, values{"tags": count(1.5)}, "tags: 1.5 is"},
		{quotaKind, values{"tags": count(-1)}, "tags: -1 is"},
		{quotaKind, values{"tags": count(1e30)}, "tags: 1e+30 is"},
		{robotKind, values{"secret": textValue("hunter2")}, "is not a robot secret"},
		{robotKind, values{"tags": textSetValue([]string{""})}, "empty or null"},
		{retentionRuleKind, values{"delete": after("0")}, "an age above zero"},
		{retentionRuleKind, values{"delete": after("")}, "delete: after: must not be empty"},
		{retentionScheduleKind, values{"approve_above": textValue("0%")}, "1% to 100%"},
		{signerKind, values{"key": textValue("cosign.pub")}, "use the function file()"},
		{signerKind, values{"key": textValue("-----BEGIN PRIVATE KEY-----\nhunter2")}, "contains a private key"},
		{signatureRuleKind, values{"signed_by": one, "signed_by_all": one}, "only one of"},
		{vulnerabilityRuleKind, values{"severity": textValue("bad")}, "one of negligible, low"},
		{vulnerabilityRuleKind, values{"grace": textValue("36h")}, "whole days"},
		{cacheKind, values{"keep": textValue("-1d")}, "expected a duration"},
		{mirrorKind, values{"source": textValue("a"), "target": textValue("b")}, "exactly one"},
		{mirrorKind, values{"source": textValue("a:"), "target": textValue("b:")}, "exactly one"},
		{webhookKind, values{"headers": values{"A": textValue("hunter2\nB: c")}.as(tftypes.Map{ElementType: tftypes.String})}, "line break"},
	} {
		for _, a := range c.kind.attributes() {
			if _, ok := c.config[a.name]; !ok {
				c.config[a.name] = unknown(a.typ)
			}
		}
		if _, err := c.kind.decode(c.config); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q and no secret", c.kind.name, err, c.want)
		}
	}
}
