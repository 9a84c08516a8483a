// Command pontoon is the registry and its tools: `serve` runs a node, `demo` a
// cluster of three on one machine, and the other verbs talk to a node through its
// operators' socket, or with --registry through its public port (cmd/remote).
//
// This package introduces the others to each other and decides no rule itself: those of the configuration are in cmd/config,
// whose the store is says cluster/owner, and all others live below. The reader's way in is wire.go, which builds a node and
// takes it down again. Each verb is in a file of its name: cmd_gc_run.go has `pontoon gc run`. Those about who may do
// what are in cmd/access.
//
// It does not promise a stable text output: scripts use -o json and the exit code. `serve` and `demo` go on when nobody reads
// their output; the other verbs end with their reader.
//
// The table exitCodes describes the exit codes.
package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"google.golang.org/grpc/grpclog"
)

// stdio is the world as a verb sees it.
type stdio struct {
	in       io.Reader
	out, err io.Writer
}

// process is what this one is to a node: the host that it runs on, and how it ends.
type process struct {
	config.Host
	exit func(code int)
	// stdout is set while a verb serves.
	stdout *api.LogQueue
}

func main() {
	grpclog.SetLoggerV2(grpcLog(os.Getenv))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal begins an orderly end; from then on a second one ends the process at once.
	context.AfterFunc(ctx, stop)
	err := run(ctx, os.Args[1:], stdio{os.Stdin, os.Stdout, os.Stderr})
	if err != nil && !silent(err) {
		say(os.Stderr, err)
	}
	os.Exit(exitCode(err))
}

// run is the whole program.
func run(ctx context.Context, args []string, io stdio) error {
	a := &app{printer: newPrinter(io), process: process{Host: config.ThisHost(), exit: os.Exit}}
	root := newRoot(a)
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	if _, misused := errors.AsType[*usageError](err); err != nil && !misused && a.complete != nil {
		return &completedError{err, a.complete(sentence(err))}
	}
	return err
}
