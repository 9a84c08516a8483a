package cli

import (
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/pontoon-registry/pontoon/api/logging"
)

// withQueuedOutput runs a long-running command, such as serve, whose output must never block it. The reader may stall,
// like a stopped `tee`, or exit. All output, including the final error, goes through queues, which get a few seconds to
// drain at the end. Other commands end when their reader does, as `pontoon repo list | head` should.
func (a *app) withQueuedOutput(command func() error) error {
	// Catch SIGPIPE until the process ends. Do not ignore the signal instead, because child processes would inherit that.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	a.stdio = a.raw // the logger quotes values itself
	if a.err == io.Writer(os.Stderr) {
		a.err = detachStderr(os.Stderr)
	}
	errs := logging.OpenQueue(a.err)
	queues := []*logging.Queue{errs}
	if !sameFile(a.out, a.err) {
		queues = append(queues, logging.OpenQueue(a.out))
	}
	a.process.Stdout = queues[len(queues)-1]
	a.out, a.err = a.process.Stdout, errs
	flush := sync.OnceFunc(func() {
		var all sync.WaitGroup
		for _, q := range queues {
			all.Go(q.Close)
		}
		all.Wait()
	})
	exit := a.process.Exit
	a.process.Exit = func(code int) { flush(); exit(code) }
	defer flush()
	err := command()
	if err == nil || isSilent(err) {
		return err
	}
	printError(errs, err)
	return &reportedError{err}
}

// sameFile reports whether two streams are the same file, as after 2>&1. They then share a queue, which keeps their lines
// in order.
func sameFile(a, b io.Writer) bool {
	fileA, _ := a.(*os.File)
	fileB, _ := b.(*os.File)
	if fileA == nil || fileB == nil {
		return false
	}
	first, err := fileA.Stat()
	second, err2 := fileB.Stat()
	return err == nil && err2 == nil && os.SameFile(first, second)
}
