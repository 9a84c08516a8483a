// Package fleet keeps the list of agents (the roster) and preheats their caches.
//
//	agent ── long poll ──► any node ── batches ──► leader's roster ◄── Fill ── node that runs a preheat
//
// A long poll waits at the node that received it, so the number of calls between nodes does not depend on the number of agents.
//
// # Guarantees
//
//   - An agent gets a ticket only for a layer of an image that Config.Pull has returned.
//   - The roster is not stored. A new leader gets it from the waiting reports, and running preheats continue.
//   - The text in a report is printable and limited in size before it reaches the roster.
//
// # Non-guarantees
//
//   - An enrolled agent chooses its own name and labels, so it can make any selector match itself.
//   - A preheat is authorized once, at its start.
//   - A preheated layer can be evicted from an agent's cache like any other.
package fleet

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/cmd/internal/selector"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// callTimeout limits a call to the leader. summaryTimeout replaces it for the status, which must be quick without a leader.
	callTimeout, summaryTimeout = 3 * time.Second, 500 * time.Millisecond
	// leaderTimeout is how long a list or a preheat waits for a leader.
	leaderTimeout = 30 * time.Second
)

// Config configures a Fleet. All fields are required unless noted.
type Config struct {
	// Allowed returns an error while nothing may be preheated. It may be nil.
	Allowed func() error
	// Leader returns the ID of the leader if that is another node, and otherwise "".
	Leader func() string
	// Dial returns the connection to another node. It may be nil if there are none.
	Dial func(node string) (grpc.ClientConnInterface, error)
	// Ticket returns a ticket that lets one agent download a layer.
	Ticket func(agentID string, layer grant.Layer) (string, error)
	// Pull authorizes and records the pull of a manifest; see oci.Handler.PullImage.
	Pull func(ctx context.Context, id policy.Identity, repository, reference string) (oci.Image, error)
	// MinSize is the size in bytes from which hosts pull a layer through their agents.
	MinSize int64
	// Rules may be empty. Ledger provides their events, and Audit records their preheats.
	Rules  []Rule
	Ledger meta.Ledger
	Audit  func(*auditv1.Record)
	// Draining is closed when the node starts to shut down, which ends long polls and preheats.
	Draining <-chan struct{}
	Log      *slog.Logger
}

// Fleet is one node's part of the roster and of preheating. It is safe for concurrent use.
type Fleet struct {
	cfg    Config
	roster roster
	polls  polls
	// succeeded and failed count this node's preheats.
	succeeded, failed atomic.Int64
}

// New returns a Fleet. Every node must call Run, and the leader also Lead and RunRules.
func New(cfg Config) *Fleet {
	return &Fleet{cfg: cfg, roster: roster{ticket: cfg.Ticket}, polls: polls{byAgent: map[string]*poll{}}}
}

// Register serves the roster to the other nodes.
func (f *Fleet) Register(registrar grpc.ServiceRegistrar) {
	agentv1.RegisterRosterServiceServer(registrar, &f.roster)
}

// callLeader calls a method of the leader's roster: local if this node is the leader, and otherwise remote.
func callLeader[Q, R any](ctx context.Context, f *Fleet, req Q, local func(context.Context, Q) (R, error),
	remote func(agentv1.RosterServiceClient, context.Context, Q, ...grpc.CallOption) (R, error),
) (res R, err error) {
	leader := f.cfg.Leader()
	if leader == "" || f.cfg.Dial == nil {
		return local(ctx, req)
	}
	conn, err := f.cfg.Dial(leader)
	if err != nil {
		return res, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return remote(agentv1.NewRosterServiceClient(conn), ctx, req)
}

// retry repeats a call to the leader until it succeeds or leaderTimeout has passed.
func (f *Fleet) retry(ctx context.Context, call func() error) error {
	for deadline := time.Now().Add(leaderTimeout); ; {
		err := call()
		switch {
		case err == nil:
			return nil
		case status.Code(err) == codes.Unimplemented:
			return refusal.Unavailable("the leader does not accept agents: set agents.enabled on all nodes")
		case status.Code(err) == codes.ResourceExhausted, time.Now().After(deadline):
			return refusal.Unavailable("call the leader: %s", status.Convert(err).Message())
		}
		if err := f.sleep(ctx, syncInterval); err != nil {
			return err
		}
	}
}

// sleep waits for d. It returns an error if ctx is done or the node shuts down.
func (f *Fleet) sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-f.cfg.Draining:
		return refusal.Unavailable("this node is shutting down: try again")
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// List returns a page of agents. After a change of leader, it waits until the roster is complete.
func (f *Fleet) List(ctx context.Context, req *adminv1.ListAgentsRequest) (out *adminv1.ListAgentsResponse, err error) {
	if _, err := selector.Parse(req.GetHosts()); err != nil {
		return nil, meta.Refuse(metav1.Kind_KIND_INVALID, metav1.Noun_NOUN_UNSPECIFIED, "hosts: %v", err)
	}
	err = f.retry(ctx, func() error {
		if out, err = f.list(ctx, req); out.GetSummary().GetIncomplete() {
			return errNoLeader
		}
		return err
	})
	return out, err
}

func (f *Fleet) list(ctx context.Context, req *adminv1.ListAgentsRequest) (*adminv1.ListAgentsResponse, error) {
	res, err := callLeader(ctx, f, &agentv1.ListRequest{Request: req}, f.roster.List, agentv1.RosterServiceClient.List)
	return res.GetResponse(), err
}

// Summary returns the totals of all agents. They are marked as incomplete if the leader does not respond at once.
func (f *Fleet) Summary(ctx context.Context) *adminv1.AgentSummary {
	ctx, cancel := context.WithTimeout(ctx, summaryTimeout)
	defer cancel()
	out, err := f.list(ctx, &adminv1.ListAgentsRequest{})
	if err != nil {
		return &adminv1.AgentSummary{Incomplete: true}
	}
	return out.GetSummary()
}
