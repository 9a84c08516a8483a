package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestEveryCommandIsAuthorized verifies that each Raft command is authorized against its actor's permissions, whether it is
// proposed on the leader or on a follower (META-8). The commands are incomplete, so most of them also fail for a permitted
// actor, but not with a permission error.
//
//test:norace
func TestEveryCommandIsAuthorized(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		leader, followers := leaderOf(t, trio(t))
		rules := []*metav1.Rule{
			{Name: "root", Who: []string{"user:root", "user:disabled"}, Role: "admin", Repositories: []string{"**"}},
			{Name: "stranger", Who: []string{"user:stranger"}, Role: "admin", Repositories: []string{"hr/**"}},
			{Name: "ci", Who: []string{"robot:ci", "anonymous"}, Role: "viewer", Repositories: []string{"pay/**"}},
		}
		subjects := []string{"anonymous", "robot:ci", "user:root", "user:stranger", "user:disabled"}
		for _, role := range policy.Roles() {
			rules = append(rules, &metav1.Rule{Name: role.Name, Who: []string{"user:" + role.Name}, Role: role.Name, Repositories: []string{"pay/**"}})
			subjects = append(subjects, "user:"+role.Name)
		}
		for _, c := range []*metav1.Command{
			{Kind: &metav1.Command_ApplyPolicy{ApplyPolicy: &metav1.ApplyPolicy{Policy: &metav1.Policy{Rules: rules}, Sections: []string{"rules"}, EndInitial: true}}},
			{Kind: &metav1.Command_DisableSubject{DisableSubject: &metav1.DisableSubject{Subject: "user:disabled", Disabled: true}}},
		} {
			c.Envelope = &metav1.Envelope{}
			if _, err := leader.Propose(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		cases := readPermissionCases(t)
		kinds := (&metav1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
		for i := range kinds.Len() {
			kind := kinds.Get(i)
			want, ok := cases[kind.Name()]
			if !ok {
				t.Errorf("the command %s needs a line in a file in testdata/permissions", kind.Name())
				continue
			}
			for _, subject := range subjects {
				for _, n := range []*testNode{leader, followers[0]} {
					_, err := n.Propose(t.Context(), want.sentBy(kind, subject, n.ID()))
					refused := meta.KindOf(err) == metav1.Kind_KIND_DENIED || meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED
					if refused == slices.Contains(want.allowed, strings.TrimPrefix(subject, "user:")) || meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE {
						t.Errorf("%s by %s, on the leader %t: %v", kind.Name(), subject, n == leader, err)
					}
				}
			}
		}
	})
}

// permissionCase is a line of a file in testdata/permissions: a command and the users who may send it.
type permissionCase struct {
	command *metav1.Command
	allowed []string
}

// readPermissionCases returns the cases in testdata/permissions by the name of their command.
func readPermissionCases(t testing.TB) map[protoreflect.Name]permissionCase {
	files, err := filepath.Glob("testdata/permissions/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	cases := map[protoreflect.Name]permissionCase{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if strings.TrimSpace(line) == "" || line[0] == '#' {
				continue
			}
			command, users, _ := strings.Cut(line, "=>")
			name, _, _ := strings.Cut(command, " ")
			c := permissionCase{&metav1.Command{}, strings.Fields(users)}
			if err := prototext.Unmarshal([]byte(command), c.command); err != nil {
				t.Fatalf("%s: %s: %v", file, name, err)
			}
			if _, ok := cases[protoreflect.Name(name)]; ok {
				t.Fatalf("%s: %s has a second line", file, name)
			}
			cases[protoreflect.Name(name)] = c
		}
	}
	return cases
}

// sentBy returns the case's command as subject would send it, with the fields set that permissions depend on.
func (p permissionCase) sentBy(kind protoreflect.FieldDescriptor, subject, node string) *metav1.Command {
	c := proto.CloneOf(p.command)
	c.Envelope = &metav1.Envelope{Actor: meta.ActorOf(policy.Identity{Name: subject, Subject: subject})}
	body := c.ProtoReflect().Mutable(kind).Message()
	for name, value := range map[protoreflect.Name]string{"repository": "pay/api", "repositories": "pay/**", "from": "pay/base", "subject": "robot:ci", "node_id": node} {
		if f := body.Descriptor().Fields().ByName(name); f != nil && f.Kind() == protoreflect.StringKind {
			body.Set(f, protoreflect.ValueOfString(value))
		}
	}
	return c
}
