package cli

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type lockClient = adminv1connect.LockServiceClient

var lockService = newService(adminv1connect.NewLockServiceClient, connect.WithProtoJSON())

func newLock(a *app) *cobra.Command {
	return group("lock", "Acquire and release cluster-wide locks", newLockAcquire(a), newLockRenew(a), newLockRelease(a), newLockList(a))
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
			req := &adminv1.RenewLockRequest{Name: args[0], Token: token}
			if ttl != 0 {
				req.Ttl = durationpb.New(ttl)
			}
			res, err := call(cmd.Context(), a, lockService, lockClient.RenewLock, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { _, _ = fmt.Fprintf(w, "renewed for %s\n", res.GetTtl().AsDuration()) })
		},
	}
	cmd.Flags().Var(newDurationFlag(&ttl, 0), "ttl", "new lifetime of the lock (default: the value that it was acquired with)")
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
			res, err := call(cmd.Context(), a, lockService, lockClient.ReleaseLock, req)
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
			all, err := callPages(cmd.Context(), a, lockService, lockClient.ListLocks, &adminv1.ListLocksRequest{PageSize: pageSize})
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				rows := make([][]string, 0, len(all.GetLocks()))
				for _, l := range all.GetLocks() {
					rows = append(rows, []string{l.GetName(), l.GetHolder(), strconv.FormatUint(l.GetToken(), 10),
						l.GetExpiresIn().AsDuration().Round(time.Second).String(), a.formatTime(l.GetAcquired())})
				}
				a.writeTable(w, "LOCK\tHOLDER\tTOKEN\tEXPIRES IN\tACQUIRED", rows)
			})
		},
	}
}
