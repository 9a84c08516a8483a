package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/server"
	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Released builds commands for the deprecated packages such as cmd/access, from the functions in their Program types. The
// pontoon program does not use it. A field is required only if one of the requested commands needs it.
type Released struct {
	verb.Frame
	// Dial returns a value that implements the client interfaces of the services that the commands call. See ReleasedDial.
	Dial func(context.Context) (any, error)

	JSON     func() bool
	ShowJSON func(any) error
	Line     func(proto.Message) error
	Progress func() (show func(string), end func())
	Getenv   func(string) string

	// Registry and Socket select the target of an import.
	Registry func() remote.Config
	Socket   func(context.Context) (func(context.Context) (net.Conn, error), error)

	// These errors replace the exit codes 1, 4, 5 and 6, in this order, of a command that has already printed the reason.
	Failure, Conflict, Unavailable, Warnings error
}

// ReleasedDial converts the Dial function of a Program to Released.Dial.
func ReleasedDial[C any](dial func(context.Context) (C, error)) func(context.Context) (any, error) {
	return func(ctx context.Context) (any, error) { return dial(ctx) }
}

// Command returns the command with a path such as "tag list". It has no parent.
// A group that is requested by its old name gets that name.
func (r Released) Command(path string) *cobra.Command {
	a := r.newApp()
	cmd := newRoot(a)
	for name := range strings.FieldsSeq(path) {
		children := cmd.Commands()
		cmd = children[slices.IndexFunc(children, func(c *cobra.Command) bool { return c.Name() == name || c.HasAlias(name) })]
		if cmd.Name() != name {
			cmd.Use, cmd.Aliases = name, []string{cmd.Name()}
		}
	}
	cmd.Parent().RemoveCommand(cmd)
	cmd.Hidden = false
	return r.adapt(a, cmd)
}

// Commands calls Command for each path.
func (r Released) Commands(paths ...string) (commands []*cobra.Command) {
	for _, path := range paths {
		commands = append(commands, r.Command(path))
	}
	return commands
}

// Doctor returns the doctor command, which calls diagnose to run the checks.
func (r Released) Doctor(diagnose func(context.Context) (*adminv1.ExamineResponse, error)) *cobra.Command {
	a := r.newApp()
	return r.adapt(a, newDoctorWith(a, diagnose))
}

// AddBulkDelete makes a command that deletes one tag also accept a pattern or --older-than.
func (r Released) AddBulkDelete(cmd *cobra.Command, consent func() verb.Consent) {
	a := r.newApp()
	a.addBulkDelete(cmd, consent)
	cmd.RunE = r.adaptStep(a, cmd.RunE)
}

// AddPermanentFlag adds the flag --permanent to cmd.
func (Released) AddPermanentFlag(cmd *cobra.Command, permanent *bool) {
	addPermanentFlag(cmd, permanent)
}

// WriteTrashOutcome writes when deleted content is erased, or until when it can be restored. undo is the command that
// restores it, without the program name.
func (r Released) WriteTrashOutcome(w io.Writer, result deletionResult, permanent bool, undo string) {
	r.newApp().writeTrashOutcome(w, result, permanent, undo)
}

func (r Released) newApp() *app {
	a := newApp(stdio{}, server.Process{})
	a.printer, a.callTimeout = releasedPrinter{r}, r.CallTime
	if r.Getenv != nil {
		a.getenv = r.Getenv
	}
	a.connect = func(ctx context.Context) (_ *connection, err error) {
		conn := &connection{}
		if r.Socket != nil {
			conn.dialSocket, err = r.Socket(ctx)
		} else {
			conn.client, err = r.Dial(ctx)
		}
		return conn, err
	}
	return a
}

// adapt applies adaptStep to cmd and its subcommands, and returns cmd.
func (r Released) adapt(a *app, cmd *cobra.Command) *cobra.Command {
	cmd.Args, cmd.PreRunE, cmd.RunE = r.adaptStep(a, cmd.Args), r.adaptStep(a, cmd.PreRunE), r.adaptStep(a, cmd.RunE)
	for _, child := range cmd.Commands() {
		r.adapt(a, child)
	}
	return cmd
}

// adaptStep wraps one step of a command, so that it uses r.Registry and returns the caller's errors.
func (r Released) adaptStep(a *app, step func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	if step == nil {
		return nil
	}
	return func(cmd *cobra.Command, args []string) error {
		if r.Registry != nil {
			a.registry = r.Registry()
		}
		err := step(cmd, args)
		if e, ok := errors.AsType[*usageError](err); ok && e.reason != "" && r.Usage != nil {
			return r.Usage(cmd, "%s", e.reason)
		}
		if e, ok := errors.AsType[*exitError](err); ok && e.err == nil {
			byCode := map[int]error{
				exitFailure:     r.Failure,
				exitConflict:    r.Conflict,
				exitUnavailable: r.Unavailable,
				exitWarnings:    r.Warnings,
			}
			return cmp.Or(byCode[e.code], err)
		}
		return err
	}
}

// releasedPrinter implements printer with the caller's functions.
type releasedPrinter struct{ Released }

func (p releasedPrinter) wantsJSON() bool                                  { return p.JSON != nil && p.JSON() }
func (p releasedPrinter) show(m proto.Message, text func(io.Writer)) error { return p.Show(m, text) }
func (p releasedPrinter) showJSON(v any) error                             { return p.ShowJSON(v) }
func (p releasedPrinter) showJSONLine(m proto.Message) error               { return p.Line(m) }
func (p releasedPrinter) formatTime(t *timestamppb.Timestamp) string       { return p.When(t) }

func (p releasedPrinter) writeTable(w io.Writer, header string, rows [][]string) {
	p.Columns(w, header, rows)
}

func (p releasedPrinter) prompt(cmd *cobra.Command, preview, _ string) error {
	return p.Confirm(cmd, preview)
}

func (p releasedPrinter) startProgress() *progress {
	if p.Progress == nil {
		return &progress{}
	}
	show, end := p.Progress()
	return &progress{draw: show, clear: end}
}
