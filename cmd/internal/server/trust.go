package server

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/userkeys"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// clusterSecrets holds the keys that are derived from the cluster secrets.
type clusterSecrets struct {
	// trust issues the registry's certificate, derives the token keys and encrypts stored secrets. The Raft node has its
	// own instance for connections to other nodes.
	trust *cluster.Trust
	// userKeys re-encrypts the credentials of local users. It is nil on a standby.
	userKeys *userkeys.Job
	// files are the paths of the cluster secret and of the certificate, key and CA for connections between nodes.
	files []string
	// Reloads do not update the secrets and the checksum of the files as read at startup.
	atStartup []string
	checksum  reread.Sum
}

// openTrust reads the cluster secrets and derives the registry's certificate authority and token keys from them.
func (r *registry) openTrust(context.Context) error {
	secrets, err := r.cfg.Secrets(r.log)
	if err != nil {
		return err
	}
	t := r.cfg.Cluster.TLS
	r.secrets = &clusterSecrets{atStartup: secrets, files: []string{r.cfg.SecretPath(), t.Certificate, t.Key, t.CA}}
	r.secrets.checksum.Changed(r.secrets.files)
	r.secrets.trust, err = cluster.NewTrust(secrets, "public", r.process.faults.Now())
	return err
}

// grantSecrets returns one key for each cluster secret.
func (s *clusterSecrets) grantSecrets() (secrets [][]byte) {
	for _, k := range s.trust.TokenKeys() {
		secrets = append(secrets, k.Key)
	}
	return secrets
}

func (s *clusterSecrets) rememberSecrets(secrets []string) error {
	keys, err := cluster.NewTrust(secrets, "users", nil)
	if err != nil {
		return err
	}
	s.userKeys.Remember(keys)
	return nil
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
func (m membership) Trust(ctx context.Context) (*adminv1.GetTrustResponse, error) {
	out := &adminv1.GetTrustResponse{}
	for _, member := range m.TrustReport(ctx) {
		out.Nodes = append(out.Nodes, trustToProto(member))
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
