// Package doctor implements `pontoon doctor`, which diagnoses problems in a cluster and suggests fixes.
//
// The command sends one request to a node. That node has every member check itself (node.go), and compares the results
// (cluster.go). If the node cannot run the checks, the command checks the local host itself (host.go). Members check
// themselves because only their own process has their user, credentials, limits and mounts. The package reuses the node's
// health checks and the validation of `pontoon config check`, and does not repeat their rules.
//
// # Guarantees
//
//   - The command finishes in bounded time, even if a disk or a server hangs.
//   - It needs no quorum.
//   - It removes the test data that it writes, or reports what may remain.
//
// # Non-guarantees
//
//   - It repairs nothing, and it does not check load balancers or clients.
//   - A system call that hangs leaves a goroutine behind, at most one for each check.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/config"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Diagnosis is one run of "pontoon doctor". All fields except Standby and AgentDataDir are required.
type Diagnosis struct {
	// Connect returns clients of the node to ask.
	Connect func(context.Context) (adminv1connect.DoctorServiceClient, adminv1connect.StatusServiceClient, error)
	// Standby returns the status of the node if it is a standby.
	Standby func(context.Context) (*StandbyStatus, error)
	// Remote reports that the node was selected with --registry, so this host is not checked.
	Remote bool
	// Load reads the configuration of the node.
	Load func() (*config.Loaded, error)
	// Host describes this machine.
	Host config.Host
	// AgentDataDir is the data folder of this host's agent. The agent is checked if it has run there.
	AgentDataDir string
}

// nodeResult is the outcome of the request to the node.
type nodeResult struct {
	response *adminv1.ExamineResponse
	// err is why there is no response. status is set if the node still reports its status.
	err    error
	status *adminv1.GetStatusResponse
	// standby is set if the node is a standby, which runs no checks.
	standby *StandbyStatus
	// dialFailed is set if no connection could be made.
	dialFailed bool
}

// Run asks the node to check the cluster. If a local node cannot do that, Run checks this host instead.
func (d Diagnosis) Run(ctx context.Context) (*adminv1.ExamineResponse, error) {
	var agent findings
	var group sync.WaitGroup
	group.Go(func() { agent = d.diagnoseAgent(ctx) })
	result, err := callWithTimeout(ctx, requestTimeout, d.queryNode)
	group.Wait()
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		result.err = fmt.Errorf("no response within %v: %w", requestTimeout, err)
	case result.err == nil:
		return agent.addTo(result.response), nil
	case agent != nil && result.dialFailed && d.hasNoNode():
		return agent.report(), nil
	}
	if d.Remote || errors.Is(result.err, fs.ErrPermission) { // without permission, every host check would fail
		return nil, result.err
	}
	return append(d.diagnoseHost(ctx, result), agent...).report(), nil
}

func (d Diagnosis) queryNode(ctx context.Context) (result nodeResult) {
	doctor, status, err := d.Connect(ctx)
	if err != nil {
		return nodeResult{err: err, dialFailed: true}
	}
	result.response, result.err = doctor.Examine(ctx, &adminv1.ExamineRequest{})
	if result.err == nil || d.Remote {
		return result
	}
	if connect.CodeOf(result.err) == connect.CodeFailedPrecondition && d.Standby != nil {
		if result.standby, err = d.Standby(ctx); err == nil {
			return result
		}
	}
	result.status = statusWithRetry(ctx, func(ctx context.Context) (*adminv1.GetStatusResponse, error) {
		return status.GetStatus(ctx, &adminv1.GetStatusRequest{})
	})
	return result
}

// findings explains why the node did not run the checks, and adds the findings from its status, if there is one.
func (r nodeResult) findings() findings {
	var configErr *config.Error
	switch {
	case errors.As(r.err, &configErr):
		return warning("node", "was not contacted, because its socket path comes from the configuration: specify the path with --socket")
	case r.dialFailed:
		return problem("node",
			"%v. If it is a service, see why it stopped with `journalctl -u pontoon`, and start it with `systemctl start pontoon`. "+
				"To check the other nodes, run this command on their hosts or with --registry", r.err)
	case r.standby != nil:
		return diagnoseStandby(r.standby)
	case r.status == nil:
		return problem("node",
			"does not respond on its admin socket (%v): the process is frozen or its disk is hung. Check its log, and restart it", r.err)
	case connect.CodeOf(r.err) == connect.CodeUnimplemented:
		return append(diagnoseStatus(r.status), releaseTooOld(r.status.GetNode().GetRelease())...)
	}
	return append(diagnoseStatus(r.status), warning("node",
		"cannot run checks now; to check the other nodes, run this command on another host: %v", r.err)...)
}
