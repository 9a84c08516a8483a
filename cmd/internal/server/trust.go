package server

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cluster"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// openTrust reads the secrets.
func (r *registry) openTrust(context.Context) (err error) {
	if r.secrets, err = r.cfg.Secrets(r.log); err != nil {
		return err
	}
	r.trustSeen.Changed(r.trustFiles())
	r.trust, err = cluster.NewTrust(r.secrets, "public", r.faults.Now())
	return err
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

func tokenNeedOf(n *clusterv1.TokenNeed) *adminv1.TokenNeed {
	if n == nil {
		return nil
	}
	return &adminv1.TokenNeed{Until: n.GetUntil(), Uploads: n.GetUploads(), Assumed: n.GetAssumed()}
}
