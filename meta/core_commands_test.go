package meta

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// commandKinds returns the cases of the oneof of metav1.Command.
func commandKinds() protoreflect.FieldDescriptors {
	return (&metav1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
}

// emptyCommands returns one command of each kind, with an empty message.
func emptyCommands() (all []*metav1.Command) {
	kinds := commandKinds()
	for i := range kinds.Len() {
		c := &metav1.Command{}
		c.ProtoReflect().Mutable(kinds.Get(i))
		all = append(all, c)
	}
	return all
}

func TestEveryCommandHasExactlyOneRow(t *testing.T) {
	rows := map[reflect.Type]int{}
	for _, f := range features {
		for _, spec := range f.commands {
			rows[spec.message]++
		}
	}
	for _, c := range emptyCommands() {
		cmd := lookupCommand(c)
		if n := rows[cmd.message]; n != 1 {
			t.Errorf("%s has %d rows: it needs its own message type, and one row in a feature that is listed in core_features.go", kindName(c), n)
			continue
		}
		delete(rows, cmd.message)
		if cmd.version < 1 || cmd.version > NewestVersion {
			t.Errorf("%s: version %d is not between 1 and NewestVersion", kindName(c), cmd.version)
		}
		if _, ok := cmd.body.(repositoryMessage); !ok && cmd.has(changesRepository|ignoresFreeze|allowedInProxy|checksQuota) {
			t.Errorf("%s: its flags need a repository field", kindName(c))
		}
	}
	for message := range rows {
		t.Errorf("the row of %v matches no command", message)
	}
}

func TestEveryEventActionHasExactlyOneName(t *testing.T) {
	rows := len(contentActions)
	for _, f := range features {
		rows += len(f.actions)
	}
	for number, constant := range metav1.Action_name {
		if number != 0 && ActionName(metav1.Action(number)) == "" {
			t.Errorf("%s needs a name in the actions of its feature", constant)
		}
	}
	if distinct := len(slices.Compact(ActionNames())); distinct != rows {
		t.Errorf("%d rows name %d distinct actions", rows, distinct)
	}
}

//test:norace
func TestLookingUpACommandDoesNotAllocate(t *testing.T) {
	commands := emptyCommands()
	allocations := testing.AllocsPerRun(10, func() {
		for _, c := range commands {
			Changes(c)
		}
	})
	if allocations > 0 {
		t.Errorf("got %v allocations", allocations)
	}
}

func TestTryRejectsACommandWithoutAKind(t *testing.T) {
	s := newState(t)
	mustApply(t, s, entryOf(t, 1, initCommands()...))
	v := s.View()
	defer v.Close()
	if _, err := v.Try(&metav1.Command{}); !errors.Is(err, ErrFormat) {
		t.Errorf("got %v, expected ErrFormat", err)
	}
}
