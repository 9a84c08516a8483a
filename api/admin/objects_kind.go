package admin

import (
	"cmp"
	"context"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// objectFeature is a group of kinds of objects, with the stages that write them.
type objectFeature struct {
	kinds  map[metav1.ObjectKind]objectKind
	stages []objectStage
}

// objectKind reads and validates the objects of one kind. It does not authorize callers.
type objectKind interface {
	// normalize validates an object on its own, and changes it to the form that list returns once it is stored. It leaves secrets
	// unchanged. An error that starts with "FIELD: " is reported for that field.
	normalize(o *adminv1.Object) error
	// list returns at least the objects that are named first or first/..., or all objects if first is empty. It sets only name and
	// spec. The caller may modify the objects. A stored secret is an ObjectSecret with stored and fingerprint.
	list(v *meta.View, first string) ([]*adminv1.Object, error)
	// scope describes the permissions for a stored or normalized object.
	scope(v *meta.View, o *adminv1.Object) objectScope
	// uses returns the objects that must not be deleted while o exists, other than the project of its scope.
	uses(v *meta.View, o *adminv1.Object) []objectRef
}

// secretKind is an objectKind whose spec has fields of the type ObjectSecret.
type secretKind interface {
	// sameSecret reports whether a field of a stored object has a value. It is called only if the field has a stored secret, and the
	// caller may change the object.
	sameSecret(v *meta.View, name, field, value string) (bool, error)
}

// objectScope is the project of an object, and the repository patterns on which a caller needs permissions.
type objectScope struct {
	// project is empty for a registry-wide object.
	project string
	// Listing the object needs the review permission on review.
	review []string
	// Changing the object needs an admin of change. Using a name that the caller does not see also needs an admin of create.
	change, create []string
}

// projectScope returns the scope of an object that the admins of a project manage, or the admins of ** if project is empty.
func projectScope(project string) objectScope {
	patterns := []string{policy.Everything}
	if project != "" {
		patterns = []string{policy.ProjectPattern(project)}
	}
	return objectScope{project: project, review: patterns, change: patterns}
}

func (s objectScope) visibleTo(rights policy.Rights) bool {
	return len(s.review) > 0 && (rights.Allows(policy.Administer, s.review...) || rights.Allows(policy.Review, s.review...))
}

// changeableBy includes visibleTo, because the response to a change shows the object.
func (s objectScope) changeableBy(rights policy.Rights) bool {
	return len(s.change) > 0 && rights.Allows(policy.Administer, s.change...) && s.visibleTo(rights)
}

// objectStage converts the changes of some kinds to commands, and passes them to objectPlan.run. It reports invalid objects with
// objectPlan.reject, and returns only the errors that belong to no object.
type objectStage struct {
	order stageOrder
	run   func(context.Context, *objectPlan) error
}

// stageOrder sorts the stages. Stages of the same order run as they are listed.
type stageOrder int

const (
	// orderAccess creates and changes access rules, robots and members. Projects already exist.
	orderAccess stageOrder = iota
	// orderRelease deletes objects that no others use, so that new objects can have their names and limits.
	orderRelease
	// orderSettings creates and changes all other objects.
	orderSettings
	// orderCleanup deletes objects that others have used.
	orderCleanup
	// orderMembers deletes members and projects, which may end the caller's permissions.
	orderMembers
	// orderLogin changes the caller's own secret.
	orderLogin
)

// objectRef identifies an object.
type objectRef struct {
	kind metav1.ObjectKind
	name string
}

// specFieldOffset is the difference between the field number of a spec and its ObjectKind.
const specFieldOffset = 10

var specOneof = (&adminv1.Object{}).ProtoReflect().Descriptor().Oneofs().ByName("spec")

func refOf(o *adminv1.Object) objectRef {
	if field := o.ProtoReflect().WhichOneof(specOneof); field != nil {
		return objectRef{metav1.ObjectKind(field.Number() - specFieldOffset), o.GetName()}
	}
	return objectRef{name: o.GetName()}
}

func (r objectRef) String() string { return meta.ObjectLabel(r.kind, r.name) }

func (r objectRef) proto() *adminv1.ObjectRef { return &adminv1.ObjectRef{Kind: r.kind, Name: r.name} }

func (r objectRef) compare(other objectRef) int {
	return cmp.Or(cmp.Compare(r.kind, other.kind), cmp.Compare(r.name, other.name))
}

// splitObjectName splits PROJECT/NAME. The project is empty for a name without a slash.
func splitObjectName(name string) (project, own string) {
	if project, own, ok := strings.Cut(name, "/"); ok {
		return project, own
	}
	return "", name
}

// specOf returns the spec of an object, which must have one.
func specOf(o *adminv1.Object) protoreflect.Message {
	m := o.ProtoReflect()
	return m.Mutable(m.WhichOneof(specOneof)).Message()
}

var secretDescriptor = (&adminv1.ObjectSecret{}).ProtoReflect().Descriptor()

// secretIn returns the value of a field if it has the type ObjectSecret. The value is nil if the field is absent.
func secretIn(spec protoreflect.Message, field protoreflect.FieldDescriptor) (secret *adminv1.ObjectSecret, ok bool) {
	if field.Message() != secretDescriptor {
		return nil, false
	}
	return spec.Get(field).Message().Interface().(*adminv1.ObjectSecret), true
}

// secretsOf returns the secrets that are present in an object.
func secretsOf(o *adminv1.Object) (secrets []*adminv1.ObjectSecret) {
	spec := specOf(o)
	spec.Range(func(field protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		if secret, ok := secretIn(spec, field); ok {
			secrets = append(secrets, secret)
		}
		return true
	})
	return secrets
}

// changedFields returns the fields of a normalized object that differ from the stored one, which is nil for a new object. An
// absent secret or optional bool means no change.
func changedFields(stored, want *adminv1.Object, sameSecret func(field, value string) (bool, error)) (names []string, err error) {
	next := specOf(want)
	was, fields := next.Type().Zero(), next.Descriptor().Fields()
	if stored != nil {
		was = specOf(stored)
	}
	for i := range fields.Len() {
		field := fields.Get(i)
		name, same := string(field.Name()), false
		switch secret, isSecret := secretIn(next, field); {
		case isSecret && (secret == nil || secret.Value == nil):
			same = true
			if secret.GetStored() && !was.Has(field) {
				missing := invalidField(metav1.Noun_NOUN_SECRET, name, "this registry does not have the secret: supply its value")
				return nil, &conflictError{error: missing, partial: want.GetRobot() != nil}
			}
		case isSecret && (secret.GetValue() == "" || !was.Has(field)):
			same = secret.GetValue() == "" && !was.Has(field)
		case isSecret:
			if same, err = sameSecret(name, secret.GetValue()); err != nil {
				return nil, err
			}
		case field.Kind() == protoreflect.BoolKind && field.HasPresence():
			same = !next.Has(field) || next.Get(field).Bool() == was.Get(field).Bool()
		default:
			same = next.Has(field) == was.Has(field) && (!next.Has(field) || next.Get(field).Equal(was.Get(field)))
		}
		if !same {
			names = append(names, name)
		}
	}
	return names, nil
}

// withoutSecretValues returns a copy of a requested object whose secrets are empty.
func withoutSecretValues(o *adminv1.Object) *adminv1.Object {
	o = proto.CloneOf(o)
	for _, secret := range secretsOf(o) {
		secret.Reset()
	}
	return o
}
