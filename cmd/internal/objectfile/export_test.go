package objectfile

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// eachMessage calls visit for m and all messages in it.
func eachMessage(m protoreflect.Message, visit func(protoreflect.Message)) {
	visit(m)
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if field.Message() != nil && field.IsList() {
			for i := range value.List().Len() {
				eachMessage(value.List().Get(i).Message(), visit)
			}
		} else if field.Message() != nil {
			eachMessage(value.Message(), visit)
		}
		return true
	})
}

// asListed changes objects as a node does: it returns no secret, and omits those that are not stored.
func asListed(objects []*adminv1.Object) []*adminv1.Object {
	for _, o := range objects {
		eachMessage(o.ProtoReflect(), func(m protoreflect.Message) {
			m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
				if field.Message() == nil || field.Message().Name() != "ObjectSecret" {
					return true
				}
				if m.Set(field, protoreflect.ValueOf((&adminv1.ObjectSecret{Stored: true}).ProtoReflect())); value.Message().Interface().(*adminv1.ObjectSecret).GetValue() == "" {
					m.Clear(field)
				}
				return true
			})
		})
	}
	return objects
}

func exportText(t *testing.T, objects []*adminv1.Object) string {
	t.Helper()
	exported, err := Export(objects)
	must(t, err)
	text, err := exported.YAML()
	must(t, err)
	return string(text)
}

func TestEveryFieldOfTheAPIHasAKey(t *testing.T) {
	used := map[protoreflect.FullName]bool{}
	for _, o := range valid(t, load(everything)) {
		eachMessage(o.ProtoReflect(), func(m protoreflect.Message) {
			for i := range m.Descriptor().Fields().Len() {
				field := m.Descriptor().Fields().Get(i)
				used[field.FullName()] = used[field.FullName()] || m.Has(field)
			}
		})
	}
	outputOnly := regexp.MustCompile(`\.(Object\.(source|in_project|stopped)|ObjectSecret\..*|Duration\.nanos|Protection\.owner|Signer\.id|Trust\.since)$`)
	for name, isUsed := range used {
		if !isUsed && !outputOnly.MatchString(string(name)) {
			t.Errorf("%s does not set %s", everything, name)
		}
	}
}

func TestExportIsLoadedAsTheSameObjects(t *testing.T) {
	want := asListed(valid(t, load(everything)))
	text := exportText(t, want)
	got := asListed(valid(t, loadText(text)))
	for _, o := range want {
		if !slices.ContainsFunc(got, func(other *adminv1.Object) bool { return proto.Equal(o, other) }) {
			t.Errorf("the export lost or changed %v", o)
		}
	}
	if slices.Reverse(got); len(got) != len(want) || exportText(t, got) != text {
		t.Errorf("the second export differs from\n%s", text)
	}
	if _, err := Export([]*adminv1.Object{{Name: "of a later release"}}); err == nil {
		t.Error("an object of an unknown kind was dropped")
	}
}

func TestExportQuotesTheBooleansOfYAML11(t *testing.T) {
	if got := exportText(t, valid(t, loadText("projects: [{name: no, description: On}]"))); !strings.Contains(got, `name: "no"`) || !strings.Contains(got, `description: "On"`) {
		t.Error(got)
	}
}

func TestPlaceholdersAreUniqueAndStable(t *testing.T) {
	variables := func(names ...string) (all []string) {
		var objects []*adminv1.Object
		for _, name := range names {
			objects = append(objects, one(name, &adminv1.Object{Spec: &adminv1.Object_Robot{Robot: &adminv1.RobotSpec{Secret: &adminv1.ObjectSecret{Stored: true}}}})...)
		}
		exported, err := Export(objects)
		must(t, err)
		for _, p := range exported.Placeholders {
			if all = append(all, p.Variable); !regexp.MustCompile(`^[A-Z][A-Z0-9_]*$`).MatchString(p.Variable) {
				t.Errorf("%s is not the name of a variable", p.Variable)
			}
		}
		return all
	}
	few, more := variables("a.b", "a/b", "c"), variables("a-b", "a.b", "a/b", "c")
	if !slices.Equal(few, more[1:]) || len(slices.Compact(slices.Sorted(slices.Values(more)))) != 4 || few[2] != "PONTOON_ROBOT_C_SECRET" {
		t.Errorf("got %q, and then %q", few, more)
	}
}

func TestDiffShowsKeysWithoutSecretsOrControlCharacters(t *testing.T) {
	diff := func(before, after string, fields ...string) string {
		c := &adminv1.ObjectChange{Action: adminv1.ObjectAction_OBJECT_ACTION_UPDATE, Before: valid(t, loadText(before))[0], After: valid(t, loadText(after))[0], Fields: fields}
		c.Object = &adminv1.ObjectRef{Kind: kindOf(c.GetAfter()), Name: c.GetAfter().GetName()}
		var out strings.Builder
		WriteChange(&out, c)
		return out.String()
	}
	got := diff("robots: [{name: ci, role: viewer, from: [a, b], tags: [x, y], secret: {env: ROBOT}}]",
		`robots: [{name: ci, description: "\e[2J\n+ robot z", from: [b, c], tags: [y, x], secret: {env: ROBOT}}]`, "secret", "creator")
	want := `~ robot ci
    - role: viewer
    + description: \u001b[2J\n+ robot z
    - from: a
    + from: c
    ~ tags: (same entries in a different order)
    ~ secret: (secret changed)
    ~ creator: (has lost the required permissions, and is replaced by you)
`
	if got != want {
		t.Errorf("got\n%s", got)
	}
}
