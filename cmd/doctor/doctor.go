// Package doctor is `pontoon doctor`: it looks for what is wrong with a cluster, and says what to do.
//
//	the verb ──► a node ──► every member examines itself (node.go) ──► the first node compares them (cluster.go)
//	   └── no node examines ──► the verb examines this host (host.go)
//
// A node examines itself because only its process has its user, credentials, limits and mounts. Rules that a node or `config check`
// has already are asked, not repeated here.
//
// It promises to end in time whatever hangs, to need no quorum, and to remove what it writes. It mends nothing, and it does not
// see balancers or clients. A call of the system that hangs is left behind: at most one for each check.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/config"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Program is what the verb shares with the others.
type Program struct {
	// Dial finds the node; Remote says whether that is by --registry.
	Dial   func(context.Context) (adminv1connect.DoctorServiceClient, adminv1connect.StatusServiceClient, error)
	Remote func() bool
	// Load reads the configuration of the node that Dial means.
	Load    func() (*config.Loaded, error)
	Host    config.Host
	Args    cobra.PositionalArgs
	Show    func(proto.Message, func(io.Writer)) error
	Columns func(w io.Writer, head string, rows [][]string)
	// Problems and Warnings end the verb with their exit codes, and say nothing.
	Problems, Warnings error
}

// Verb is `pontoon doctor`.
func Verb(p Program) *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "Diagnose problems in the cluster and suggest fixes",
		Long: "Check each node's clock, disk, fsync latency, storage permissions, bucket rules, certificates, limits and configuration,\n" +
			"the ports between nodes, and how many nodes can fail. No quorum is required. If the local node is down, its host is still\n" +
			"checked. The checks write a few bytes to each disk and to the storage, then delete them. They finish within 30s.\n\n" +
			"Exit codes: 0 healthy; 1 problems found; 6 warnings only; 5 this user cannot access the node, or the node does not\n" +
			"respond at --registry.",
		Example: "  pontoon doctor\n  pontoon doctor -o json | jq '.findings[] | select(.level != \"ok\")'",
		Args:    p.Args,
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := p.examine(cmd.Context())
			if err != nil {
				return err
			}
			if err := p.Show(res, func(w io.Writer) { p.write(w, res) }); err != nil {
				return err
			}
			return map[string]error{levelProblem: p.Problems, levelWarning: p.Warnings}[res.GetVerdict()]
		},
	}
}

// visit is what came of asking the node.
type visit struct {
	answer *adminv1.ExamineResponse
	// err is why there is no answer. status is set if the node tells that much all the same.
	err    error
	status *adminv1.GetStatusResponse
	// absent: nobody could be dialled.
	absent bool
}

func (p Program) examine(ctx context.Context) (*adminv1.ExamineResponse, error) {
	v, err := within(ctx, askTime, p.ask)
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		v.err = fmt.Errorf("no response within %v: %w", askTime, err)
	case v.err == nil:
		return v.answer, nil
	}
	if p.Remote() || errors.Is(v.err, fs.ErrPermission) { // to the wrong user everything looks broken
		return nil, v.err
	}
	return p.examineHost(ctx, v).report(), nil
}

func (p Program) ask(ctx context.Context) (v visit) {
	doctor, status, err := p.Dial(ctx)
	if err != nil {
		return visit{err: err, absent: true}
	}
	if v.answer, v.err = doctor.Examine(ctx, &adminv1.ExamineRequest{}); v.err != nil && !p.Remote() {
		v.status = patiently(ctx, func(ctx context.Context) (*adminv1.GetStatusResponse, error) {
			return status.GetStatus(ctx, &adminv1.GetStatusRequest{})
		})
	}
	return v
}

// findings say why the node did not examine itself, and what it tells besides.
func (v visit) findings() findings {
	var unread *config.Error
	switch {
	case errors.As(v.err, &unread):
		return warning("node", "was not contacted, because its socket path comes from the configuration: specify the path with --socket")
	case v.absent:
		return problem("node", "%v. If it is a service, see why it stopped with `journalctl -u pontoon`, and start it with `systemctl start pontoon`. "+
			"To check the other nodes, run this command on their hosts or with --registry", v.err)
	case v.status == nil:
		return problem("node", "does not respond on its admin socket (%v): the process is frozen or its disk is hung. Check its log, and restart it", v.err)
	case connect.CodeOf(v.err) == connect.CodeUnimplemented:
		return append(judgeStatus(v.status), tooOld(v.status.GetNode().GetRelease())...)
	}
	return append(judgeStatus(v.status), warning("node", "cannot run checks now; to check the other nodes, run this command on another host: %v", v.err)...)
}

func (p Program) write(w io.Writer, res *adminv1.ExamineResponse) {
	var rows [][]string
	count := map[string]int{}
	for _, f := range res.GetFindings() {
		nodes := strings.Join(f.GetNodes(), ",")
		if nodes == "" {
			nodes = "-"
		}
		rows = append(rows, []string{f.GetLevel(), f.GetCheck(), nodes, f.GetText()})
		count[f.GetLevel()]++
	}
	p.Columns(w, "LEVEL\tCHECK\tNODES\tFINDING", rows)
	last := "healthy"
	if res.GetVerdict() != levelOK {
		last = fmt.Sprintf("problems: %d, warnings: %d", count[levelProblem], count[levelWarning])
	}
	_, _ = fmt.Fprintln(w, last) // a buffer takes all
}
