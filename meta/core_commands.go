package meta

import (
	"fmt"
	"reflect"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// commandSpec describes one kind of Raft command: everything that Apply needs to know about it. Use command to create
// one.
type commandSpec struct {
	// message is the type of the command's case in the oneof of metav1.Command, such as *metav1.SetFreeze.
	message   reflect.Type
	version   uint32
	authorize func(accounts, proto.Message) error
	apply     handler[proto.Message]
	flags     commandFlag
}

// handler applies a command whose message has type M. It returns the result, which may be nil, or an *Error to reject the
// command.
type handler[M proto.Message] func(*txn, M) (*metav1.Result, error)

// commandFlag selects a check or a step that Apply runs around a command's handler.
type commandFlag uint16

const (
	// beforeInit allows the command before the cluster is initialized.
	beforeInit commandFlag = 1 << iota
	// idempotent means that applying the command again later has no further effect, so no result is stored for retries (META-5).
	// A command that sets or deletes something is not idempotent: it would undo what another client did in between. Nor are the
	// steps of uploads and locks, which would return a different result.
	idempotent
	// changesRepository means that the command changes the content or the trash of the repository in its "repository"
	// field. It is rejected if that repository is frozen (META-15), is a pull-through cache (META-16), or is outside the
	// scope of the mirror that sends the command (META-17). A command with that field needs either this flag or
	// ignoresFreeze.
	changesRepository
	// ignoresFreeze records that the command changes nothing that the repository serves, or that its handler skips frozen
	// content.
	ignoresFreeze
	// allowedInProxy allows a command with changesRepository in a pull-through cache. It is for deletions.
	allowedInProxy
	// checksQuota rejects the command if it takes the repository's project over its quota (META-12).
	checksQuota
	// endsAsDeleted, endsWithRepository and endsAsCollected are the cause that history records for what the command removes.
	endsAsDeleted
	endsWithRepository
	endsAsCollected
)

// command returns the commandSpec for the command that apply handles. version is the first cluster version that may log
// the command. authorize checks the actor's permission; access_permissions.go has the common checks.
func command[M proto.Message](version uint32, authorize func(accounts, M) error, apply handler[M], flags ...commandFlag) commandSpec {
	spec := commandSpec{
		message:   reflect.TypeFor[M](),
		version:   version,
		authorize: func(t accounts, m proto.Message) error { return authorize(t, m.(M)) },
		apply:     func(t *txn, m proto.Message) (*metav1.Result, error) { return apply(t, m.(M)) },
	}
	for _, flag := range flags {
		spec.flags |= flag
	}
	return spec
}

// withChange turns a method of a type that wraps *change, such as locks, into a handler. A method of *txn is one already.
func withChange[R ~struct{ tx *change }, M proto.Message](method func(R, M) (*metav1.Result, error)) handler[M] {
	return func(t *txn, m M) (*metav1.Result, error) { return method(R{&t.change}, m) }
}

// withContents is like withChange, for a type that wraps *contents.
func withContents[R ~struct{ tx *contents }, M proto.Message](method func(R, M) (*metav1.Result, error)) handler[M] {
	return func(t *txn, m M) (*metav1.Result, error) { return method(R{&t.contents}, m) }
}

// withTxn is like withChange, for a type that wraps *txn.
func withTxn[R ~struct{ tx *txn }, M proto.Message](method func(R, M) (*metav1.Result, error)) handler[M] {
	return func(t *txn, m M) (*metav1.Result, error) { return method(R{t}, m) }
}

// commandSpecs indexes the commands of all features by their message type. It is never modified or iterated.
var commandSpecs = func() map[reflect.Type]*commandSpec {
	specs := map[reflect.Type]*commandSpec{}
	for _, f := range features {
		for _, spec := range f.commands {
			specs[spec.message] = &spec
		}
	}
	return specs
}()

// unknownCommand is the commandSpec for a command whose kind this release does not know.
var unknownCommand = commandSpec{
	authorize: nodesOnly[proto.Message],
	apply: func(_ *txn, m proto.Message) (*metav1.Result, error) {
		return nil, fmt.Errorf("kind of command %T: %w", m, ErrFormat)
	},
}

// boundCommand is the message of one command together with its commandSpec.
type boundCommand struct {
	*commandSpec
	body proto.Message
}

// lookupCommand finds the commandSpec of c. It does not allocate.
func lookupCommand(c *metav1.Command) boundCommand {
	// Each case of the oneof is a pointer to a struct whose only field is the message.
	if kind := reflect.Indirect(reflect.ValueOf(c.GetKind())); kind.IsValid() {
		if spec := commandSpecs[kind.Field(0).Type()]; spec != nil {
			return boundCommand{spec, kind.Field(0).Interface().(proto.Message)}
		}
	}
	return boundCommand{commandSpec: &unknownCommand}
}

func (s *commandSpec) has(flag commandFlag) bool { return s.flags&flag != 0 }

// repositoryMessage is a command's message with a "repository" field.
type repositoryMessage interface{ GetRepository() string }

// repositoryIf returns the command's repository if its commandSpec has flag, and "" otherwise.
func (c boundCommand) repositoryIf(flag commandFlag) string {
	if !c.has(flag) {
		return ""
	}
	return c.body.(repositoryMessage).GetRepository()
}
