package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// wanted is what `lock acquire` was asked for.
type lockOptions struct {
	name, holder string
	ttl, wait    time.Duration
}

func newLockAcquire(a *app) *cobra.Command {
	var w lockOptions
	cmd := &cobra.Command{
		Use:   "acquire NAME [-- COMMAND ARGS...]",
		Short: "Acquire a lock, and hold it while a command runs",
		Long: "Acquire a lock. Without COMMAND, the lock is held for --ttl and its token is printed. Use the token to renew or\n" +
			"release the lock.\n\n" +
			"With COMMAND, the lock is renewed while the command runs and released when it exits. The command receives the token\n" +
			"in $PONTOON_LOCK_TOKEN, and its exit code is passed on. If the lock is lost, the command receives SIGTERM, then\n" +
			"SIGKILL after 5s, and the exit code is 4.\n\n" +
			"A paused process can continue after its lock has expired. To guard against this, use the token as a fencing token: send\n" +
			"it to the protected resource, which must reject tokens lower than the highest one it has seen.",
		Example: "  pontoon lock acquire promote --ttl 30s -- ./promote.sh\n  token=$(pontoon lock acquire promote --ttl 10m)",
		Args: func(cmd *cobra.Command, args []string) error {
			switch dash := cmd.ArgsLenAtDash(); {
			case dash < 0 && len(args) == 1, dash == 1 && len(args) > 1:
				return nil
			}
			return usageErrorf(cmd, "expected one name, and a command after --")
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			w.name = args[0]
			return a.acquireLock(cmd.Context(), w, args[1:])
		},
	}
	cmd.Flags().Var(newDurationFlag(&w.ttl, 30*time.Second), "ttl", "how long the lock is held unless it is renewed, 1s to 24h")
	cmd.Flags().Var(newDurationFlag(&w.wait, 0), "wait", "how long to wait if the lock is already held")
	cmd.Flags().StringVar(&w.holder, "holder", "", "name to record as the holder of the lock (default: the user)")
	return cmd
}

func (a *app) acquireLock(ctx context.Context, w lockOptions, command []string) error {
	g, err := a.waitForLock(ctx, w)
	if err != nil {
		return err
	}
	if len(command) > 0 {
		return a.runWithLock(ctx, w, g, command)
	}
	return a.show(&adminv1.AcquireLockResponse{Token: g.token, Ttl: durationpb.New(w.ttl)}, func(out io.Writer) {
		_, _ = fmt.Fprintln(out, g.token)
	})
}

// grant is a lock that is ours until an instant of our own clock: the one before the request was sent plus the ttl (CLUSTER-4).
type lockGrant struct {
	token uint64
	until time.Time
}

// lockPoll is how often --wait tries.
const lockPollInterval = 500 * time.Millisecond

// acquire tries until it has the lock or w.wait is over.
func (a *app) waitForLock(ctx context.Context, w lockOptions) (lockGrant, error) {
	end := time.Now().Add(w.wait)
	tick := time.NewTicker(lockPollInterval)
	defer tick.Stop()
	for {
		sent := time.Now()
		res, err := call(ctx, a, lockService, lockClient.AcquireLock, &adminv1.AcquireLockRequest{Name: w.name, Holder: w.holder, Ttl: durationpb.New(w.ttl)})
		if err == nil {
			return lockGrant{res.GetToken(), sent.Add(w.ttl)}, nil
		}
		if connect.CodeOf(err) != connect.CodeAborted || !time.Now().Before(end) {
			return lockGrant{}, err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return lockGrant{}, context.Cause(ctx)
		}
	}
}

// killDelay is how long a command that lost its lock has between SIGTERM and SIGKILL.
const killDelay = 5 * time.Second

// errLockLost is the cause with which the context of a lock's holder ends.
var errLockLost = errors.New("the lock was lost")

// holding runs the command under a context that dies with the lock (CLUSTER-4).
func (a *app) runWithLock(ctx context.Context, w lockOptions, g lockGrant, command []string) error {
	ctx, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	held, done := context.WithCancel(ctx)
	group := errgroup.Group{}
	group.Go(func() error { a.keepLock(held, w, g, lose); return nil })
	runErr := a.runChild(ctx, w, g, command)
	done()
	_ = group.Wait() // keep answers nil; it tells by lose
	lost := errors.Is(context.Cause(ctx), errLockLost)
	if lost {
		return &exitError{exitConflict, fmt.Errorf("lock %s: %w while the command ran", w.name, context.Cause(ctx))}
	}
	// The command's end may have come from our own: release the lock in any case.
	_, err := call(context.WithoutCancel(ctx), a, lockService, lockClient.ReleaseLock, &adminv1.ReleaseLockRequest{Name: w.name, Token: g.token})
	if runErr != nil {
		return runErr
	}
	if err != nil {
		return fmt.Errorf("release lock %s: %w", w.name, err)
	}
	return nil
}

// keep renews the lock at every third of its ttl, and calls lose when it is gone or may be.
func (a *app) keepLock(ctx context.Context, w lockOptions, g lockGrant, lose context.CancelCauseFunc) {
	tick := time.NewTicker(w.ttl / 3)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		sent := time.Now()
		renewCtx, cancel := context.WithDeadline(ctx, g.until)
		_, err := call(renewCtx, a, lockService.withTimeout(noTimeout), lockClient.RenewLock,
			&adminv1.RenewLockRequest{Name: w.name, Token: g.token, Ttl: durationpb.New(w.ttl)})
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			g.until = sent.Add(w.ttl)
		case connect.CodeOf(err) == connect.CodeAborted, connect.CodeOf(err) == connect.CodeNotFound, !time.Now().Before(g.until):
			lose(fmt.Errorf("%w: %s", errLockLost, errorMessage(err)))
			return
		}
	}
}

// child runs the command with the lock in its environment; its exit code becomes ours.
func (a *app) runChild(ctx context.Context, w lockOptions, g lockGrant, command []string) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = a.raw.in, a.raw.out, a.raw.err
	cmd.Env = append(os.Environ(), "PONTOON_LOCK_NAME="+w.name, "PONTOON_LOCK_TOKEN="+strconv.FormatUint(g.token, 10))
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = killDelay
	err := cmd.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		return &exitError{code: exit.ExitCode()}
	}
	if err != nil {
		return fmt.Errorf("run %s: %w", command[0], err)
	}
	return nil
}
