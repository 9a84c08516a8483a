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
	"io/fs"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/config"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Diagnosis is one run of "pontoon doctor". All fields are required.
type Diagnosis struct {
	// Connect returns clients of the node to ask.
	Connect func(context.Context) (adminv1connect.DoctorServiceClient, adminv1connect.StatusServiceClient, error)
	// Remote reports that the node was selected with --registry, so this host is not checked.
	Remote bool
	// Load reads the configuration of the node.
	Load func() (*config.Loaded, error)
	// Host describes this machine.
	Host config.Host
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

// Run asks the node to check the cluster. If a local node cannot do that, Run checks this host instead.
func (d Diagnosis) Run(ctx context.Context) (*adminv1.ExamineResponse, error) {
	v, err := within(ctx, askTime, d.ask)
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		v.err = fmt.Errorf("no response within %v: %w", askTime, err)
	case v.err == nil:
		return v.answer, nil
	}
	if d.Remote || errors.Is(v.err, fs.ErrPermission) { // to the wrong user everything looks broken
		return nil, v.err
	}
	return d.examineHost(ctx, v).report(), nil
}

func (d Diagnosis) ask(ctx context.Context) (v visit) {
	doctor, status, err := d.Connect(ctx)
	if err != nil {
		return visit{err: err, absent: true}
	}
	if v.answer, v.err = doctor.Examine(ctx, &adminv1.ExamineRequest{}); v.err != nil && !d.Remote {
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
