package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// MemberTrust describes the certificate of one member, and the secrets and CAs that it trusts.
type MemberTrust struct {
	*metav1.Node
	// Report is nil if the member did not respond, and Err is the reason.
	Report *clusterv1.TrustResponse
	Err    error
}

// Tokens describes how long registry tokens depend on the secret that signed them.
type Tokens struct {
	// SignedUntil returns, for each secret ID, the latest expiry of a token that this process signed with it. It is not
	// called before Run.
	SignedUntil func() map[string]time.Time
	// Lifetime is a token's lifetime. An expired token is still accepted for Leeway, and can finish uploads for
	// UploadGrace.
	Lifetime, Leeway, UploadGrace time.Duration
}

// trustReports reports the members' certificates and trusted secrets, and warns of expiring certificates.
type trustReports struct {
	id     string
	log    *slog.Logger
	raft   *raftHandle
	roster *roster
	peers  *peers
	// host is nil without a listener, and trust is nil without a secret.
	host  *transport.Host
	trust *trust.Trust
	state *meta.State
	// tokens may be nil. began is when the process started, and initialSecrets are the IDs of its secrets at that time.
	tokens         *Tokens
	began          time.Time
	initialSecrets []string
}

// TrustReport queries every member for its certificate and trusted secrets, for at most half a second.
func (n *Node) TrustReport(ctx context.Context) []MemberTrust { return n.reports.fetchAll(ctx) }

// fetchAll implements Node.TrustReport.
func (t *trustReports) fetchAll(ctx context.Context) []MemberTrust {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	book := map[string]*metav1.Node{}
	for _, m := range t.roster.nodes() {
		book[m.GetId()] = m
	}
	servers := t.raft.configuration().Servers
	out := make([]MemberTrust, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		m := &out[i]
		m.Node = book[string(s.ID)]
		if m.Node == nil {
			m.Node = &metav1.Node{Id: string(s.ID)}
		}
		wg.Go(func() { m.Report, m.Err = t.fetch(ctx, m.GetId()) })
	}
	wg.Wait()
	return out
}

func (t *trustReports) fetch(ctx context.Context, id string) (*clusterv1.TrustResponse, error) {
	if id == t.id {
		return t.local()
	}
	peer, err := t.peers.client(id)
	if err != nil {
		return nil, err
	}
	resp, err := peer.Trust(ctx, &clusterv1.TrustRequest{})
	return resp, refusal.FromStatus(err)
}

// Trust describes this node's certificate and trusted secrets.
func (s *service) Trust(context.Context, *clusterv1.TrustRequest) (*clusterv1.TrustResponse, error) {
	resp, err := s.reports.local()
	return resp, refusal.ToStatus(err)
}

func (t *trustReports) local() (*clusterv1.TrustResponse, error) {
	if t.trust == nil {
		return nil, refusal.Unavailable("node %s was started without a secret", t.id)
	}
	expires, err := t.trust.Expires()
	if err != nil {
		return nil, fmt.Errorf("certificate of node %s: %w", t.id, err)
	}
	connsBySigner := map[string]int{}
	if t.host != nil {
		for _, s := range t.host.Standing() {
			connsBySigner[s.By]++
		}
	}
	sealed, err := t.countSealed()
	if err != nil {
		return nil, fmt.Errorf("sealed values of node %s: %w", t.id, err)
	}
	out := &clusterv1.TrustResponse{Expires: timestamppb.New(expires), CertificateName: t.trust.CertificateName()}
	for i, id := range t.trust.SecretIDs() {
		secret := &clusterv1.Trusted{Id: id, Signs: i == 0, Connections: uint32(connsBySigner[id]), Sealed: sealed[id]}
		if i > 0 && t.tokens != nil {
			if secret.Tokens, err = t.tokenNeed(id); err != nil {
				return nil, fmt.Errorf("tokens of node %s: %w", t.id, err)
			}
		}
		out.Secrets = append(out.Secrets, secret)
	}
	authorities, signs := t.trust.AuthorityIDs()
	for _, id := range authorities {
		out.Authorities = append(out.Authorities, &clusterv1.Trusted{Id: id, Signs: id == signs, Connections: uint32(connsBySigner[id])})
	}
	return out, nil
}

// countSealed counts the encrypted values in the state by the ID of the secret that decrypts them.
func (t *trustReports) countSealed() (map[string]uint32, error) {
	v := t.state.View()
	defer v.Close()
	counts := map[string]uint32{}
	values, err := v.Sealed()
	revoked, revokedErr := v.RevokedRemotes("") // A rotation waits for these too, but a restore does not need them.
	for _, row := range revoked {
		values = append(values, row.GetSealed(), row.GetClientCertificate().GetSealedKey())
	}
	for _, value := range values {
		counts[t.trust.SealedBy(value)]++
	}
	return counts, cmp.Or(err, revokedErr)
}

// tokenNeed returns until when this node's tokens need a secret, or nil if they do not. Without access rules, clients use
// no tokens.
func (t *trustReports) tokenNeed(id string) (*clusterv1.TokenNeed, error) {
	v := t.state.View()
	defer v.Close()
	expiry, signed := t.tokens.SignedUntil()[id]
	if !signed && slices.Contains(t.initialSecrets, id) { // the previous process may have signed tokens with this secret until it exited
		expiry = t.began.Add(t.tokens.Lifetime)
	}
	if v.Access().Rules().Policy().GetRevision() == 0 || time.Since(expiry) >= t.tokens.UploadGrace {
		return nil, nil
	}
	if until := expiry.Add(t.tokens.Leeway); !time.Now().After(until) { // do not count uploads yet, because most will have ended by then
		return &clusterv1.TokenNeed{Until: timestamppb.New(until), Assumed: !signed}, nil
	}
	// One leeway for the token, and one for the leader's clock, which timestamps uploads.
	uploads, err := uploadsBegunBy(v, expiry.Add(2*t.tokens.Leeway))
	if err != nil || uploads == 0 {
		return nil, err
	}
	return &clusterv1.TokenNeed{Until: timestamppb.New(expiry.Add(t.tokens.UploadGrace)), Uploads: uploads, Assumed: !signed}, nil
}

// uploadsBegunBy counts the open uploads that began no later than at.
func uploadsBegunBy(v *meta.View, at time.Time) (n uint32, err error) {
	const page = 100
	for after := ""; ; {
		rows, more, err := v.Uploads(after, page)
		for _, u := range rows {
			after = u.ID
			if u.GetOutcome() == metav1.UploadOutcome_UPLOAD_OUTCOME_UNSPECIFIED && u.GetOpened().GetWallTime() <= at.UnixNano() {
				n++
			}
		}
		if !more {
			return n, err
		}
	}
}

// watchExpiry warns of expiring certificates, if the node has any.
func (t *trustReports) watchExpiry(ctx context.Context) error {
	if t.trust == nil {
		return nil
	}
	return t.trust.WatchExpiry(ctx, t.log)
}

// recheckInterval is how often established connections are verified against the current trust settings.
const recheckInterval = 5 * time.Second

// openTrust derives or loads the node's certificate and trusted CAs. It checks them against the address book, so that a
// node refuses to start with another node's certificate.
func openTrust(cfg *Config, node string, members *roster) (*trust.Trust, error) {
	t, err := trust.New(cfg.Secrets, node, cfg.Now)
	if err != nil {
		return nil, err
	}
	t.SetBook(trust.Book{Node: members.node, Nodes: members.nodes})
	if cfg.OperatorCA != nil {
		return t, t.LoadOperatorCA(*cfg.OperatorCA)
	}
	return t, t.CheckDerived()
}

// SetSecrets replaces the cluster secrets of a running node. The first one signs, and all are trusted. Connections that
// depend on a removed secret are closed within seconds. After an error, nothing has changed.
func (n *Node) SetSecrets(secrets []string) error {
	if n.trust == nil {
		return errors.New("replace cluster secrets: this node was started without one")
	}
	if err := n.trust.Reload(secrets); err != nil {
		return err
	}
	if n.gossip != nil {
		if err := n.gossip.SetKeys(n.trust.GossipKeys()); err != nil {
			return err
		}
	}
	if n.host != nil {
		n.host.Recheck()
	}
	return nil
}

// ReloadOperatorCA reloads the operator's certificate files. After an error, nothing has changed.
func (n *Node) ReloadOperatorCA() error {
	if n.trust == nil || n.cfg.OperatorCA == nil {
		return nil
	}
	if err := n.trust.LoadOperatorCA(*n.cfg.OperatorCA); err != nil {
		return err
	}
	if n.host != nil {
		n.host.Recheck()
	}
	return nil
}

// checkCertificateName rejects a node that asks to be recorded under another name than the one in its connection's
// certificate.
func checkCertificateName(ctx context.Context, node *metav1.Node) error {
	if name, ok := transport.PeerName(ctx); ok && node.GetCertificateName() != name {
		return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NODE,
			"node %s wants to join with the certificate name %q, but its certificate is for %q",
			node.GetId(), node.GetCertificateName(), name)
	}
	return nil
}
