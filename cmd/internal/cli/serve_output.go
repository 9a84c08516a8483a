package cli

import (
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/pontoon-registry/pontoon/api"
)

// serving runs a verb that serves, and whose output therefore nobody waits for: whoever reads it may stand still, as a stopped
// `tee` does, or go. What the verb writes, its last words included, goes through queues, and its end waits for them for a few
// seconds at most. Other verbs end with their reader, as `pontoon repo list | head` should.
func (a *app) withQueuedOutput(verb func() error) error {
	// A signal that nobody takes out of here, until the process ends. Ignored it would be so in child processes, too.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	a.stdio = a.raw // the logger quotes values itself
	if a.err == io.Writer(os.Stderr) {
		a.err = detachStderr(os.Stderr)
	}
	errs := api.OpenLog(a.err)
	queues := []*api.LogQueue{errs}
	if !sameFile(a.out, a.err) {
		queues = append(queues, api.OpenLog(a.out))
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
	err := verb()
	if err == nil || isSilent(err) {
		return err
	}
	printError(errs, err)
	return &reportedError{err}
}

// sameFile says whether two streams are one, as after 2>&1: then their lines keep their order.
func sameFile(a, b io.Writer) bool {
	one, _ := a.(*os.File)
	other, _ := b.(*os.File)
	if one == nil || other == nil {
		return false
	}
	first, err := one.Stat()
	second, err2 := other.Stat()
	return err == nil && err2 == nil && os.SameFile(first, second)
}
