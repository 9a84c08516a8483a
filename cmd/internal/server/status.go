package server

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/due"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// Status is admin.Members: what the node and its health say, put together.
func (r *registry) Status(ctx context.Context) (*adminv1.GetStatusResponse, error) {
	s, report := r.node.Status(ctx), r.health.Report(ctx)
	node := &adminv1.NodeStatus{
		Id: s.NodeID, Name: r.cfg.Cluster.NodeName, Release: r.release, Started: timestamppb.New(r.started),
		Ready: report.Ready && r.registryURL() != "", AppliedIndex: s.Applied, RegistryUrl: r.registryURL(),
		Store: r.store.where, DataDirectory: r.cfg.Cluster.DataDir, Phase: s.Phase, Due: due.Tasks(r.cfg, r.node, time.Now()),
	}
	if s.Fresh >= 0 {
		node.Fresh = durationpb.New(s.Fresh)
	}
	if ends := r.server.CertificateExpiry(); !ends.IsZero() {
		node.CertificateExpires = timestamppb.New(ends)
	}
	for _, c := range report.Checks {
		node.Checks = append(node.Checks, &adminv1.Check{Name: c.Name, Ok: c.OK, Detail: c.Error})
	}
	out := &adminv1.GetStatusResponse{Node: node, Cluster: &adminv1.ClusterStatus{
		Id: s.ClusterID, Name: r.cfg.Cluster.Name, Epoch: s.Epoch, Incarnation: s.Incarnation, Version: s.Version,
		Term: s.Term, Leader: s.LeaderID, Voters: int32(voters(s)), FailureTolerance: int32(s.FailureTolerance), Missing: s.Missing,
	}}
	for _, m := range s.Members {
		out.Members = append(out.Members, memberOf(m))
	}
	for _, e := range s.Elections {
		one := &adminv1.Election{Term: e.Term, At: timestamppb.New(e.At), Node: e.NodeID, Cause: string(e.Cause)}
		if e.Silence > 0 {
			one.Silence = durationpb.New(e.Silence)
		}
		out.Cluster.Elections = append(out.Cluster.Elections, one)
	}
	out.Store = r.gc.status()
	return out, nil
}

func memberOf(m cluster.Member) *adminv1.Member {
	out := &adminv1.Member{
		Id: m.GetId(), Name: m.GetName(), Address: m.GetAddress(), Release: m.GetRelease(),
		Voter: m.Voter, Leader: m.Leader, Reachable: m.Reachable, AppliedIndex: m.Applied, Lag: m.Lag,
		Problem: m.Problem,
	}
	out.MinVersion, out.MaxVersion = m.GetMinVersion(), m.GetMaxVersion()
	if m.DiskSize > 0 {
		out.Disk = &adminv1.Disk{Size: m.DiskSize, Free: m.DiskFree, Low: m.LowOnSpace}
	}
	if m.Contact > 0 {
		out.Contact = durationpb.New(m.Contact)
	}
	if m.Heard >= 0 {
		out.LastContact = durationpb.New(m.Heard)
	}
	return out
}

func voters(s cluster.Status) (n int) {
	for _, m := range s.Members {
		if m.Voter {
			n++
		}
	}
	return n
}

// certificates says which certificate ends soon, or has: what clients see, and what other nodes see where the operator issues it.
func (r *registry) certificates(ctx context.Context) error {
	err := errors.Join(r.server.Expiring(), r.acme.Check(ctx))
	if t := r.node.Trust(); t != nil {
		err = errors.Join(err, t.Expiring())
	}
	return err
}

// tokens is the check of a node that cannot offer tokens: that matters once there are rules.
func (r *registry) tokens(ctx context.Context) (problem error) {
	_ = r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // other checks tell of a state that cannot be read
		if !v.Access().Rules().OnlyInitial() {
			problem = fmt.Errorf("%w. Until then, the node uses Basic authentication: access rules apply, but most clients cannot pull anonymously", r.cfg.NoTokens())
		}
		return nil
	})
	return problem
}

// healthOf is api.Node over the cluster's node.
type healthOf struct {
	node *cluster.Node
	once *atomic.Bool
}

// Ready is the node's, and remembers whether it ever was.
func (h healthOf) Ready(ctx context.Context) error {
	err := h.node.Ready(ctx)
	if err == nil {
		h.once.Store(true)
	}
	return err
}

// Started says whether Ready was ever nil, or would have been but for a newcomer's vote: that may take longer than an
// orchestrator waits for a start.
func (h healthOf) Started() bool { return h.once.Load() || h.node.Started() }

// DebugState shows the index of the state and its hash: equal indexes have equal hashes on every node (META-9).
func (h healthOf) DebugState() any {
	applied, hash := h.node.State()
	return struct {
		Node    string `json:"node"`
		Applied uint64 `json:"applied"`
		Hash    string `json:"hash"`
	}{h.node.ID(), applied, hex.EncodeToString(hash)}
}

// scrapeTime bounds what one scrape asks of the node.
const scrapeTime = 2 * time.Second

// watch lets every scrape of the metrics ask the node.
func (r *registry) watch(m *api.Metrics) error {
	if err := m.WatchNode(r.figures); err != nil {
		return err
	}
	if err := m.WatchElections(r.won); err != nil {
		return err
	}
	return errors.Join(m.WatchProjects(r.projects), m.WatchTasks(func() map[string]bool { return due.Tasks(r.cfg, r.node, time.Now()) }))
}

// won yields how often this node came to lead, for each cause.
func (r *registry) won() iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for cause, n := range r.node.ElectionsWon() {
			if !yield(string(cause), n) {
				return
			}
		}
	}
}

func (r *registry) figures() api.NodeFigures {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTime)
	defer cancel()
	s := r.node.Status(ctx)
	f := api.NodeFigures{
		Leader: s.LeaderID == s.NodeID, LeaderKnown: s.LeaderID != "", Term: s.Term, Applied: s.Applied, Committed: s.Committed, Last: s.LastLog,
		QueueBytes: s.QueueBytes, Panics: s.Panics, LeaderSilence: r.node.Silence(),
		Voters: voters(s), FailureTolerance: s.FailureTolerance, PublicCertificate: r.server.CertificateExpiry(),
	}
	if t := r.node.Trust(); t != nil {
		if expires, err := t.Expires(); err == nil { // absent from the scrape otherwise
			f.ClusterCertificate = expires
		}
	}
	return diskFigures(f, r.node.Space())
}

// projects yields the bytes of each project, in pages, from this node's own state: a scrape must not wait for a quorum.
func (r *registry) projects() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTime)
		defer cancel()
		for after, more := "", true; more; {
			var rows []meta.Standing
			err := r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
				rows, more, err = v.Quotas().List(after, projectPageSize)
				return err
			})
			if err != nil || len(rows) == 0 {
				return
			}
			for _, row := range rows {
				if row.Project != meta.EachProject && !yield(row.Project, row.Stored) {
					return
				}
			}
			after = rows[len(rows)-1].Project
		}
	}
}

// Trust is admin.Trust: what every member says that it shows and trusts.
func (r *registry) Trust(ctx context.Context) (*adminv1.GetTrustResponse, error) {
	out := &adminv1.GetTrustResponse{}
	for _, m := range r.node.TrustReport(ctx) {
		out.Nodes = append(out.Nodes, trustOf(m))
	}
	return out, nil
}

func trustOf(m cluster.MemberTrust) *adminv1.NodeTrust {
	out := &adminv1.NodeTrust{
		Id: m.GetId(), Name: m.GetName(), CertificateName: m.Report.GetCertificateName(), CertificateExpires: m.Report.GetExpires(),
		Secrets: trustedOf(m.Report.GetSecrets()), Authorities: trustedOf(m.Report.GetAuthorities()),
	}
	if m.Err != nil {
		out.Error = m.Err.Error()
	}
	return out
}

func trustedOf(keys []*clusterv1.Trusted) []*adminv1.TrustedKey {
	var out []*adminv1.TrustedKey
	for _, k := range keys {
		out = append(out, &adminv1.TrustedKey{Id: k.GetId(), Signs: k.GetSigns(), Connections: k.GetConnections(), Tokens: tokenNeedOf(k.GetTokens()), Sealed: k.GetSealed()})
	}
	return out
}

// listening notes where clients reach the registry.
func (r *registry) listening(addr, debug net.Addr) {
	shown := addr.String()
	if host, port, err := net.SplitHostPort(shown); err == nil && net.ParseIP(host).IsUnspecified() {
		shown = net.JoinHostPort("localhost", port)
	}
	u := r.cfg.HTTP.TLS.Scheme() + "://" + shown
	r.url.Store(&u)
	args := []any{"registry", addr.String(), "tls", r.cfg.HTTP.TLS.Mode, "auth", cmp.Or(r.cfg.Auth.Kind, "none"), "store", r.store.where}
	if debug != nil {
		args = append(args, "debug", debug.String())
	}
	r.log.Info("listening", args...)
}

func (r *registry) registryURL() string {
	if u := r.url.Load(); u != nil {
		return *u
	}
	return ""
}

// signedTokens is what the node reports of the tokens that r.auth signs, which is made after it.
func (r *registry) signedTokens() *cluster.Tokens {
	if !r.cfg.Auth.Login() {
		return nil
	}
	return &cluster.Tokens{
		SignedUntil: func() map[string]time.Time { return r.auth.SignedUntil() },
		Lifetime:    r.cfg.Access.TokenLifetime, Leeway: auth.Leeway, UploadGrace: auth.UploadGrace,
	}
}

func tokenNeedOf(n *clusterv1.TokenNeed) *adminv1.TokenNeed {
	if n == nil {
		return nil
	}
	return &adminv1.TokenNeed{Until: n.GetUntil(), Uploads: n.GetUploads(), Assumed: n.GetAssumed()}
}

// projectPageSize is how many projects a scrape reads in one view.
const projectPageSize = 1000
