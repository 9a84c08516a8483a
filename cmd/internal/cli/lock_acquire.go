package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// lockOptions holds the arguments and flags of `lock acquire`.
type lockOptions struct {
	name, holder string
	ttl, wait    time.Duration
}

func newLockAcquire(a *app) *cobra.Command {
	var opts lockOptions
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
			opts.name = args[0]
			return a.acquireLock(cmd.Context(), opts, args[1:])
		},
	}
	cmd.Flags().Var(newDurationFlag(&opts.ttl, 30*time.Second), "ttl", "how long the lock is held unless it is renewed, 1s to 24h")
	cmd.Flags().Var(newDurationFlag(&opts.wait, 0), "wait", "how long to wait if the lock is already held")
	cmd.Flags().StringVar(&opts.holder, "holder", "", "name to record as the holder of the lock (default: the user)")
	return cmd
}

func (a *app) acquireLock(ctx context.Context, opts lockOptions, command []string) error {
	g, err := a.waitForLock(ctx, opts)
	if err != nil {
		return err
	}
	if len(command) > 0 {
		return a.runWithLock(ctx, opts, g, command)
	}
	return a.show(&adminv1.AcquireLockResponse{Token: g.token, Ttl: durationpb.New(opts.ttl)}, func(out io.Writer) {
		_, _ = fmt.Fprintln(out, g.token)
	})
}

// lockGrant is an acquired lock. It is valid until the TTL has passed on this machine's clock, counted from before the
// request was sent, so it cannot outlast the lock on the cluster (CLUSTER-4).
type lockGrant struct {
	token uint64
	until time.Time
}

// lockPollInterval is the time between attempts with --wait, and between failed renewals.
const lockPollInterval = 500 * time.Millisecond

// waitForLock tries to acquire the lock until it succeeds or the time of --wait has passed.
func (a *app) waitForLock(ctx context.Context, opts lockOptions) (lockGrant, error) {
	end := time.Now().Add(opts.wait)
	tick := time.NewTicker(lockPollInterval)
	defer tick.Stop()
	for {
		sent := time.Now()
		req := &adminv1.AcquireLockRequest{Name: opts.name, Holder: opts.holder, Ttl: durationpb.New(opts.ttl)}
		res, err := call(ctx, a, lockService, lockClient.AcquireLock, req)
		if err == nil {
			return lockGrant{res.GetToken(), sent.Add(opts.ttl)}, nil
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

// killDelay is the time between SIGTERM and SIGKILL for a command whose lock was lost.
const killDelay = 5 * time.Second

// errLockLost is the cause with which the command's context is canceled when the lock is lost.
var errLockLost = errors.New("the lock was lost")

// runWithLock runs a command while it renews the lock, and then releases the lock. It stops the command when the lock is
// lost or may have expired (CLUSTER-4).
func (a *app) runWithLock(ctx context.Context, opts lockOptions, g lockGrant, command []string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	renewCtx, stopRenewing := context.WithCancel(ctx)
	var group sync.WaitGroup
	renew := func(ctx context.Context) error {
		_, err := call(ctx, a, lockService.withTimeout(noTimeout), lockClient.RenewLock,
			&adminv1.RenewLockRequest{Name: opts.name, Token: g.token, Ttl: durationpb.New(opts.ttl)})
		return err
	}
	group.Go(func() {
		if err := keepLock(renewCtx, opts.ttl, g.until, renew); err != nil {
			cancel(err)
		}
	})
	runErr := a.runChild(ctx, opts, g, command)
	stopRenewing()
	group.Wait()
	lost := errors.Is(context.Cause(ctx), errLockLost)
	if lost {
		return &exitError{exitConflict, fmt.Errorf("lock %s: %w while the command ran", opts.name, context.Cause(ctx))}
	}
	// Release the lock even if ctx was canceled by a signal.
	req := &adminv1.ReleaseLockRequest{Name: opts.name, Token: g.token}
	_, err := call(context.WithoutCancel(ctx), a, lockService, lockClient.ReleaseLock, req)
	if runErr != nil {
		return runErr
	}
	if err != nil {
		return fmt.Errorf("release lock %s: %w", opts.name, err)
	}
	return nil
}

// keepLock renews a lock that is valid until the given time, whenever a third of its TTL has passed. It returns an error as soon
// as the lock is lost or may have expired, and nil when ctx is canceled.
func keepLock(ctx context.Context, ttl time.Duration, until time.Time, renew func(context.Context) error) error {
	var err error
	for {
		wait := time.Until(until) - 2*ttl/3
		if err != nil {
			wait = min(lockPollInterval, ttl/6, time.Until(until))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
		sent := time.Now()
		if !sent.Before(until) {
			return fmt.Errorf("%w: %s", errLockLost, errorMessage(cmp.Or(err, errors.New("it expired before it was renewed"))))
		}
		renewCtx, cancel := context.WithDeadline(ctx, until)
		err = renew(renewCtx)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			until = sent.Add(ttl)
		case connect.CodeOf(err) == connect.CodeAborted, connect.CodeOf(err) == connect.CodeNotFound:
			return fmt.Errorf("%w: %s", errLockLost, errorMessage(err))
		}
	}
}

// runChild runs a command with the lock's name and token in its environment, and passes on its exit code.
func (a *app) runChild(ctx context.Context, opts lockOptions, g lockGrant, command []string) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = a.raw.in, a.raw.out, a.raw.err
	cmd.Env = append(os.Environ(), "PONTOON_LOCK_NAME="+opts.name, "PONTOON_LOCK_TOKEN="+strconv.FormatUint(g.token, 10))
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
