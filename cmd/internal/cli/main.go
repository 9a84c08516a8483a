// Package cli implements the commands of pontoon: `serve` runs a node, `demo` a
// cluster of three on one machine, and the other verbs talk to a node through its
// operators' socket, or with --registry through its public port (cmd/remote).
//
// Package cmd/internal/server builds and runs the node. Each verb is in a file of its name: cmd_gc_run.go has `pontoon gc run`. Those about who may do
// what are in cmd/access.
//
// It does not promise a stable text output: scripts use -o json and the exit code. `serve` and `demo` go on when nobody reads
// their output; the other verbs end with their reader.
//
// The table exitCodes describes the exit codes.
package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"

	"google.golang.org/grpc/grpclog"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
)

// stdio is the world as a verb sees it.
type stdio struct {
	in       io.Reader
	out, err io.Writer
}

// Main runs the command in os.Args and exits the process. version is the release that the linker stamped, or empty.
func Main(version string) {
	release = version
	grpclog.SetLoggerV2(server.GRPCLogger(os.Getenv))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal begins an orderly end; from then on a second one ends the process at once.
	context.AfterFunc(ctx, stop)
	err := run(ctx, os.Args[1:], stdio{os.Stdin, os.Stdout, os.Stderr})
	if err != nil && !isSilent(err) {
		printError(os.Stderr, err)
	}
	os.Exit(exitCode(err))
}

// run is the whole program.
func run(ctx context.Context, args []string, io stdio) error {
	a := &app{printer: newPrinter(io), process: server.Process{Host: config.ThisHost(), Release: releaseName(), Exit: os.Exit}}
	root := newRoot(a)
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if _, misused := errors.AsType[*usageError](err); err != nil && !misused && a.addConnectionFlags != nil {
		return &completedError{err, a.addConnectionFlags(errorMessage(err))}
	}
	return err
}
