// Package cli implements the commands of the pontoon program.
//
// "pontoon serve" runs a node, which package cmd/internal/server builds. Most other commands call the admin API of a node,
// through its admin socket or, with --registry, through its public port.
//
// # Layout
//
// The name of a command gives its file: "quota list" is in quota.go, and "gc take-ownership" is in gc_take_ownership.go.
// These files are shared by all commands:
//
//   - app.go, root.go and group.go: the state of an invocation and the command tree.
//   - client*.go: connecting to a node, and call, callPages and stream, which call a method of the admin API.
//   - output*.go and confirm.go: printing results as text or JSON, and asking for confirmation.
//   - args*.go, listing.go and aliases*.go: arguments, flags, and old names that still work.
//   - exit.go: error messages and exit codes.
//   - help*.go: help topics and headings.
//
// To add a command, write a function like newFreezeList and list it in the parent command. To use a new admin service, declare
// it next to the command, like lockService.
//
// # Guarantees
//
//   - Control characters in text from a node, a registry or an archive are escaped before they reach the terminal.
//   - The node, not the command, evaluates rules and permissions, so a preview reflects the state that is then changed.
//   - After a confirmation, restores, retention runs and "trash empty" delete or replace no more than the preview showed.
//   - In those commands, and in the flags that nonEmptyFlags checks, an empty value is an error. It never means "all".
//   - A restore that was partly rejected, and an audit result that may be incomplete, end with an error.
//   - "robot create", "robot rotate" and "token create" print only the new secret on standard output, unless -o json is given.
//   - A rejected file of access rules changes nothing.
//   - "events --follow" prints each event once and in order while nodes fail, or else reports a gap.
//   - "policy explain" exits with code 0 only for an image that passes.
//   - "serve" and "demo" keep running when nothing reads their output. Other commands end when their reader does.
//
// # Non-guarantees
//
//   - Text output is not stable. Scripts use -o json and the exit code, which the table exitCodes describes.
//   - "events" saves no position when it exits. To continue, pass the ID of the last event to --after.
package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"connectrpc.com/connect"
	"google.golang.org/grpc/grpclog"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/proctree"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
)

// Main runs the command in os.Args and exits the process. version is the release that the linker stamped, or empty.
func Main(version string) {
	if proctree.IsSupervisor() {
		exitWith(proctree.Supervise())
	}
	release = version
	grpclog.SetLoggerV2(server.GRPCLogger(os.Getenv))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal starts a graceful shutdown. A second signal ends the process immediately.
	context.AfterFunc(ctx, stop)
	exitWith(run(ctx, os.Args[1:], stdio{os.Stdin, os.Stdout, os.Stderr}))
}

// exitWith prints an error, if there is one, and exits with its code.
func exitWith(err error) {
	if err != nil && !isSilent(err) {
		printError(os.Stderr, err)
	}
	os.Exit(exitCode(err))
}

// run runs the program with the given arguments and streams.
func run(ctx context.Context, args []string, std stdio) error {
	return newApp(std, server.Process{Host: config.ThisHost(), Release: releaseName(), Exit: os.Exit}).execute(ctx, args)
}

// RunInProcess runs a command without standard input, for tests of other packages. It sends admin calls through client to url.
func RunInProcess(ctx context.Context, p server.Process, client connect.HTTPClient, url string, args []string) (stdout string, err error) {
	var out strings.Builder
	a := newApp(stdio{strings.NewReader(""), &out, io.Discard}, p)
	a.connect = func(context.Context) (*connection, error) { return &connection{http: client, url: url}, nil }
	err = a.execute(ctx, args)
	return out.String(), err
}

// execute runs the command that args name.
func (a *app) execute(ctx context.Context, args []string) error {
	root := newRoot(a)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if _, isUsage := errors.AsType[*usageError](err); err == nil || isUsage {
		return err
	}
	text := errorMessage(err) + seeFlags(cmd, err)
	if a.addConnectionFlags != nil {
		text = a.addConnectionFlags(text)
	}
	return &completedError{err, text}
}
