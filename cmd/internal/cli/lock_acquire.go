package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/proctree"
	"github.com/pontoon-registry/pontoon/cmd/verb"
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
			"in $PONTOON_LOCK_TOKEN, and its exit code is passed on. If the lock is lost or pontoon gets a signal, the command\n" +
			"and all its descendants receive SIGTERM, then SIGKILL after 5s, or sooner if the lock would expire. For a lost lock,\n" +
			"the exit code is 4.\n\n" +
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
	cmd.Flags().Var(newDurationFlag(&opts.wait, 0), "wait", "how long to wait if the lock is already held or the node is unavailable")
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
	warned := false
	for {
		g, err := a.tryLock(ctx, opts)
		switch {
		case err == nil, ctx.Err() != nil, !time.Now().Before(end):
			return g, err
		case connect.CodeOf(err) == connect.CodeAborted: // the lock is held
		case !mayBeRestarting(err):
			return g, err
		case !warned:
			warned = true
			verb.Say(a.err, "warning: %s; retrying until --wait has passed", errorMessage(err))
		}
		if errors.Is(err, http.ErrSchemeMismatch) {
			a.registryConn = nil // the protocol of a node on loopback cannot be detected while it is down
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return lockGrant{}, context.Cause(ctx)
		}
	}
}

// mayBeRestarting reports whether a node that is stopping, down or starting can have caused an error.
func mayBeRestarting(err error) bool {
	if exitCode(err) == exitUnavailable {
		return !errors.Is(err, os.ErrPermission)
	}
	code := connect.CodeOf(err)
	interrupted := code == connect.CodeCanceled || code == connect.CodeUnknown
	return interrupted && !isDialError(err)
}

// tryLock acquires the lock once. If that took long, as during an election, it also renews the lock.
func (a *app) tryLock(ctx context.Context, opts lockOptions) (lockGrant, error) {
	sent := time.Now()
	req := &adminv1.AcquireLockRequest{Name: opts.name, Holder: opts.holder, Ttl: durationpb.New(opts.ttl)}
	res, err := call(ctx, a, lockService, lockClient.AcquireLock, req)
	if err != nil {
		return lockGrant{}, err
	}
	g := lockGrant{res.GetToken(), sent.Add(opts.ttl)}
	if time.Since(sent) <= opts.ttl/3 {
		return g, nil
	}
	until, err := a.renewGrant(ctx, opts, g.token)
	if err != nil && mayBeRestarting(err) && time.Until(g.until) > opts.ttl/3 {
		return g, nil // There is time for another renewal.
	}
	return lockGrant{g.token, until}, err
}

// renewGrant renews the lock, and returns the time until which it is valid.
func (a *app) renewGrant(ctx context.Context, opts lockOptions, token uint64) (time.Time, error) {
	until := time.Now().Add(opts.ttl)
	req := &adminv1.RenewLockRequest{Name: opts.name, Token: token, Ttl: durationpb.New(opts.ttl)}
	_, err := call(ctx, a, lockService.withTimeout(opts.ttl), lockClient.RenewLock, req)
	return until, err
}

// lockKillMargin is the time between SIGKILL and the earliest expiry of the lock.
const lockKillMargin = 100 * time.Millisecond

// errLockLost means that the lock has another holder, or could not be renewed in time.
var errLockLost = errors.New("the lock was lost")

// runWithLock runs a command while it renews the lock, and then releases the lock. It stops the command and its descendants
// when the lock is lost, or before it can expire (CLUSTER-4).
func (a *app) runWithLock(ctx context.Context, opts lockOptions, g lockGrant, command []string) error {
	runErr := a.runChild(ctx, opts, g, command)
	if errors.Is(runErr, errLockLost) {
		return &exitError{exitConflict, fmt.Errorf("lock %s: %w while the command ran", opts.name, runErr)}
	}
	if errors.Is(runErr, proctree.ErrNotStopped) {
		return fmt.Errorf("lock %s stays held until it expires: %w", opts.name, runErr)
	}
	switch err := a.releaseGrant(ctx, opts, g.token); {
	case connect.CodeOf(err) == connect.CodeAborted: // The lock was lost after its last renewal.
		return cmp.Or(runErr, fmt.Errorf("release lock %s: %w", opts.name, err))
	case err != nil:
		verb.Say(a.err, "warning: lock %s may stay held until it expires: %s", opts.name, errorMessage(err))
	}
	return runErr
}

// lockReleaseTimeout limits the retries of a release, unless --wait is longer.
const lockReleaseTimeout = time.Minute

// releaseGrant releases the lock, and retries while the node may be restarting. After a signal, it makes one attempt.
func (a *app) releaseGrant(ctx context.Context, opts lockOptions, token uint64) error {
	ctx, cancel := context.WithTimeout(ctx, min(opts.ttl, max(opts.wait, lockReleaseTimeout)))
	defer cancel()
	req := &adminv1.ReleaseLockRequest{Name: opts.name, Token: token}
	sent := false
	for {
		_, err := call(context.WithoutCancel(ctx), a, lockService, lockClient.ReleaseLock, req)
		if err == nil || (sent && connect.CodeOf(err) == connect.CodeAborted) { // An earlier attempt may have succeeded.
			return nil
		}
		sent = sent || !isDialError(err)
		if !mayBeRestarting(err) || !pace.Sleep(ctx, lockPollInterval) {
			return err
		}
	}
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
		if !pace.Sleep(ctx, wait) {
			return nil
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

// runChild runs a command with the lock's name and token in its environment, renews the lock, and passes on the exit code.
func (a *app) runChild(ctx context.Context, opts lockOptions, g lockGrant, command []string) error {
	deadline := g.until.Add(-lockKillMargin)
	tree, err := proctree.Start(proctree.Config{
		Args: command, Stdin: a.raw.in, Stdout: a.raw.out, Stderr: a.raw.err, Deadline: deadline,
		Env: append(os.Environ(), "PONTOON_LOCK_NAME="+opts.name, "PONTOON_LOCK_TOKEN="+strconv.FormatUint(g.token, 10)),
	})
	if err != nil {
		return fmt.Errorf("run %s: %w", command[0], err)
	}
	renew := func(ctx context.Context) error {
		until, err := a.renewGrant(ctx, opts, g.token)
		if err == nil {
			deadline = until.Add(-lockKillMargin)
			tree.Extend(deadline)
		}
		return err
	}
	ctx, stopCommand := context.WithCancel(ctx)
	renewCtx, stopRenewing := context.WithCancel(context.WithoutCancel(ctx)) // after a signal, until the processes have ended
	lost := make(chan error)
	go func() {
		grace := min(proctree.KillDelay, opts.ttl/6) // for the command to handle SIGTERM
		err := keepLock(renewCtx, opts.ttl-grace, g.until.Add(-grace), renew)
		stopCommand()
		lost <- err
	}()
	code, err := tree.Wait(ctx)
	stopRenewing()
	lostErr := <-lost
	switch {
	case lostErr != nil && errors.Is(err, proctree.ErrNotStopped):
		return fmt.Errorf("%w; %w", err, lostErr)
	case lostErr != nil:
		return lostErr
	case !time.Now().Before(deadline): // this process was suspended
		return fmt.Errorf("%w: it expired", errLockLost)
	case err != nil:
		return fmt.Errorf("run %s: %w", command[0], err)
	case code != 0:
		return &exitError{code: code}
	}
	return nil
}
