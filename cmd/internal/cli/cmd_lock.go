package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newLock(a *app) *cobra.Command {
	return group("lock", "Acquire and release cluster-wide locks", newLockAcquire(a), newLockRenew(a), newLockRelease(a), newLockList(a))
}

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
	cmd.Flags().Var(verb.Duration(&w.ttl, 30*time.Second), "ttl", "how long the lock is held unless it is renewed, 1s to 24h")
	cmd.Flags().Var(verb.Duration(&w.wait, 0), "wait", "how long to wait if the lock is already held")
	cmd.Flags().StringVar(&w.holder, "holder", "", "name to record as the holder of the lock (default: the user)")
	return cmd
}

func (a *app) acquireLock(ctx context.Context, w lockOptions, command []string) error {
	c, err := a.dial(ctx)
	if err != nil {
		return err
	}
	g, err := waitForLock(ctx, c, w)
	if err != nil {
		return err
	}
	if len(command) > 0 {
		return a.runWithLock(ctx, c, w, g, command)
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
func waitForLock(ctx context.Context, c *client, w lockOptions) (lockGrant, error) {
	end := time.Now().Add(w.wait)
	tick := time.NewTicker(lockPollInterval)
	defer tick.Stop()
	for {
		sent := time.Now()
		res, err := call(ctx, func(ctx context.Context) (*adminv1.AcquireLockResponse, error) {
			return c.locks.AcquireLock(ctx, &adminv1.AcquireLockRequest{Name: w.name, Holder: w.holder, Ttl: durationpb.New(w.ttl)})
		})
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

// call gives one call its deadline.
func call[T any](ctx context.Context, do func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	return do(ctx)
}

func newLockRenew(a *app) *cobra.Command {
	var ttl time.Duration
	cmd := &cobra.Command{
		Use: "renew NAME TOKEN", Short: "Extend a lock",
		Long:    "Extend a lock. The exit code is 4 if the token no longer holds the lock.",
		Example: "  pontoon lock renew promote 4711 --ttl 10m",
		Args:    exactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			token, err := parseLockToken(cmd, args[1])
			if err != nil {
				return err
			}
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			req := &adminv1.RenewLockRequest{Name: args[0], Token: token}
			if ttl != 0 {
				req.Ttl = durationpb.New(ttl)
			}
			res, err := call(cmd.Context(), func(ctx context.Context) (*adminv1.RenewLockResponse, error) {
				return c.locks.RenewLock(ctx, req)
			})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { _, _ = fmt.Fprintf(w, "renewed for %s\n", res.GetTtl().AsDuration()) })
		},
	}
	cmd.Flags().Var(verb.Duration(&ttl, 0), "ttl", "new lifetime of the lock (default: the value that it was acquired with)")
	return cmd
}

func newLockRelease(a *app) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use: "release NAME [TOKEN]", Short: "Release a lock",
		Example: "  pontoon lock release promote 4711\n  pontoon lock release promote --force     # without the token",
		Args: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 2) == (force && len(args) == 1) {
				return usageErrorf(cmd, "expected a name and a token, or a name and --force")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ReleaseLockRequest{Name: args[0], Force: force}
			if len(args) == 2 {
				token, err := parseLockToken(cmd, args[1])
				if err != nil {
					return err
				}
				req.Token = token
			}
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			res, err := call(cmd.Context(), func(ctx context.Context) (*adminv1.ReleaseLockResponse, error) {
				return c.locks.ReleaseLock(ctx, req)
			})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { _, _ = fmt.Fprintf(w, "released %s\n", args[0]) })
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "release the lock without its token")
	return cmd
}

func parseLockToken(cmd *cobra.Command, s string) (uint64, error) {
	token, err := strconv.ParseUint(s, 10, 64)
	if err != nil || token == 0 {
		return 0, usageErrorf(cmd, "got token %q, expected the number that acquire printed", s)
	}
	return token, nil
}

func newLockList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the locks that are held",
		Example: "  pontoon lock list -o json",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.dial(cmd.Context())
			if err != nil {
				return err
			}
			all := &adminv1.ListLocksResponse{}
			err = pages(cmd.Context(), func(ctx context.Context, token string) (string, error) {
				page, err := c.locks.ListLocks(ctx, &adminv1.ListLocksRequest{PageSize: pageSize, PageToken: token})
				all.Locks = append(all.Locks, page.GetLocks()...)
				return page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				rows := make([][]string, 0, len(all.GetLocks()))
				for _, l := range all.GetLocks() {
					rows = append(rows, []string{l.GetName(), l.GetHolder(), strconv.FormatUint(l.GetToken(), 10),
						l.GetExpiresIn().AsDuration().Round(time.Second).String(), formatTime(l.GetAcquired())})
				}
				writeTable(w, "LOCK\tHOLDER\tTOKEN\tEXPIRES IN\tACQUIRED", rows)
			})
		},
	}
}
