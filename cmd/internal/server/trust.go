package server

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cluster"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// openTrust reads the cluster secrets and derives the registry's certificate authority and token keys from them.
func (r *registry) openTrust(context.Context) (err error) {
	if r.startupSecrets, err = r.cfg.Secrets(r.log); err != nil {
		return err
	}
	r.trustChecksum.Changed(r.trustFiles())
	r.trust, err = cluster.NewTrust(r.startupSecrets, "public", r.faults.Now())
	return err
}

// signedTokens returns the information about issued tokens that the node includes in its trust report, or nil if there
// are no logins. r.auth is not set yet, so it is only accessed in a closure.
func (r *registry) signedTokens() *cluster.Tokens {
	if !r.cfg.Auth.Login() {
		return nil
	}
	return &cluster.Tokens{
		SignedUntil: func() map[string]time.Time { return r.auth.SignedUntil() },
		Lifetime:    r.cfg.Access.TokenLifetime, Leeway: auth.Leeway, UploadGrace: auth.UploadGrace,
	}
}

// Trust implements admin.Trust. It returns the certificate that each member presents, and the secrets and CAs that it
// trusts.
func (r *registry) Trust(ctx context.Context) (*adminv1.GetTrustResponse, error) {
	out := &adminv1.GetTrustResponse{}
	for _, m := range r.node.TrustReport(ctx) {
		out.Nodes = append(out.Nodes, trustToProto(m))
	}
	return out, nil
}

func trustToProto(m cluster.MemberTrust) *adminv1.NodeTrust {
	out := &adminv1.NodeTrust{
		Id: m.GetId(), Name: m.GetName(), CertificateName: m.Report.GetCertificateName(), CertificateExpires: m.Report.GetExpires(),
		Secrets: trustedKeysToProto(m.Report.GetSecrets()), Authorities: trustedKeysToProto(m.Report.GetAuthorities()),
	}
	if m.Err != nil {
		out.Error = m.Err.Error()
	}
	return out
}

func trustedKeysToProto(keys []*clusterv1.Trusted) []*adminv1.TrustedKey {
	var out []*adminv1.TrustedKey
	for _, k := range keys {
		out = append(out, &adminv1.TrustedKey{
			Id:          k.GetId(),
			Signs:       k.GetSigns(),
			Connections: k.GetConnections(),
			Tokens:      tokenNeedToProto(k.GetTokens()),
			Sealed:      k.GetSealed(),
		})
	}
	return out
}

func tokenNeedToProto(n *clusterv1.TokenNeed) *adminv1.TokenNeed {
	if n == nil {
		return nil
	}
	return &adminv1.TokenNeed{Until: n.GetUntil(), Uploads: n.GetUploads(), Assumed: n.GetAssumed()}
}
