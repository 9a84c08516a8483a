package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/login"
	"github.com/pontoon-registry/pontoon/cmd/internal/userkeys"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openUserKeys registers the leader job that re-encrypts the credentials of local users.
func (r *registry) openUserKeys(context.Context) error {
	r.secrets.userKeys = userkeys.New(r.ledger, r.secrets.trust)
	addLeaderJob(r.node, "local-users", r.secrets.userKeys.Lead)
	return r.secrets.rememberSecrets(slices.Concat(r.secrets.atStartup, r.cfg.FormerSecrets()))
}

// localUsers implements admin.LocalUsers.
type localUsers struct {
	*auth.Authenticator
	trust *cluster.Trust
	// ownCA is true if the cluster issues its public certificate, which a new user's machine does not trust yet.
	ownCA bool
}

func (l localUsers) CanDecrypt(sealed []byte) bool { return l.trust.SealedBy(sealed) != "" }

func (l localUsers) NewLink(name string, lifetime time.Duration) (string, *metav1.PasswordLink, error) {
	url, link, err := l.Authenticator.NewLink(name, lifetime)
	if err != nil || !l.ownCA {
		return url, link, err
	}
	query, err := login.CAQuery(l.trust.PublicCA())
	if err != nil {
		return "", nil, fmt.Errorf("read the cluster's CA certificate: %w", err)
	}
	return strings.Replace(url, "#", "?"+query+"#", 1), link, nil
}
