package harness

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
)

// TokenPath is the path of the token endpoint.
const TokenPath = "/auth/token"

// InvalidTokenChallenge is the part of WWW-Authenticate that reports a rejected token.
const InvalidTokenChallenge = `error="invalid_token"`

// Source addresses of clients.
const (
	ListedIP   = "127.0.0.2" // in the allow list of the robot "fenced" in TeamRules
	UnlistedIP = "127.0.0.3" // not in that list
)

// BasicChallenge is the WWW-Authenticate header with which an AuthCluster asks for a password.
const BasicChallenge = `Basic realm="chaos"`

// Account is a name with a password, robot secret or personal token. The zero Account is anonymous.
type Account struct {
	Name, Password string
	ID             string // identifies the secret for revocation
}

// User returns the account of an htpasswd user.
func User(name string) Account { return Account{Name: name, Password: "password of " + name} }

// BasicAuth returns the value of the Authorization header, or "" for the anonymous account.
func (a Account) BasicAuth() string {
	if a.Name == "" {
		return ""
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(a.Name+":"+a.Password))
}

// Htpasswd returns an htpasswd line for each user, with a new salt.
func Htpasswd(t testing.TB, users ...Account) (lines string) {
	t.Helper()
	for _, u := range users {
		hash, err := bcrypt.GenerateFromPassword([]byte(u.Password), bcrypt.MinCost)
		Must(t, err)
		lines += u.Name + ":" + string(hash) + "\n"
	}
	return lines
}

// AuthCluster is a cluster that requires a login. Each node has its own htpasswd file with its own salts, as if a tool had
// generated it on each host. Only 127.0.0.1 is trusted as a proxy, so other loopback addresses count as clients.
type AuthCluster struct {
	*Cluster
	htpasswdDir string
}

// NewAuthCluster starts an AuthCluster with the named users.
func NewAuthCluster(t testing.TB, store Store, o Options, people ...string) *AuthCluster {
	t.Helper()
	g, before := &AuthCluster{htpasswdDir: t.TempDir()}, o.BeforeStart
	var users []Account
	for _, name := range people {
		users = append(users, User(name))
	}
	o.Env = append(o.Env, "REGISTRY_AUTH_HTPASSWD_REALM=chaos", "REGISTRY_AUTH_HTPASSWD_PATH="+filepath.Join(g.htpasswdDir, "NODE"),
		"REGISTRY_HTTP_PROXYPROTOCOL_TRUSTED=[127.0.0.1/32]")
	o.BeforeStart = func(d *Cluster) {
		for _, n := range d.Nodes {
			ReplaceFile(t, g.HtpasswdFile(n), Htpasswd(t, users...))
		}
		if before != nil {
			before(d)
		}
	}
	g.Cluster = NewCluster(t, store, o)
	return g
}

// HtpasswdFile returns the path of a node's htpasswd file.
func (g *AuthCluster) HtpasswdFile(n *Node) string { return filepath.Join(g.htpasswdDir, n.Name) }

// ApplyFirstRules applies the first access.yml of a cluster, which ends the rule "initial".
func (n *Node) ApplyFirstRules(rules string) error {
	file := filepath.Join(n.LogDir, "access.yml")
	ReplaceFile(n.T, file, rules)
	_, err := n.CLI("access", "apply", file, "--yes", "--end", "initial")
	return err
}

// MustApplyRules applies the first access rules of the cluster.
func (g *AuthCluster) MustApplyRules(rules string) {
	g.T.Helper()
	Must(g.T, g.Nodes[0].ApplyFirstRules(rules))
}

// CheckAllNodes sends a GET to every node and checks each response like Client.Check. It retries while a node responds
// with 503.
func (g *AuthCluster) CheckAllNodes(authorization string, status int, path string, words ...string) (err error) {
	for _, n := range g.Nodes {
		r := NewClient(n.URL())
		var failure error
		Eventually(g.T, 30*time.Second, n.Name+" to have a leader", func() error {
			failure = r.WithAuth(authorization).Check(g.T.Context(), status, http.MethodGet, path, words...)
			if statusErr := new(StatusError); errors.As(failure, &statusErr) && statusErr.Status == http.StatusServiceUnavailable {
				return failure
			}
			return nil
		})
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", n.Name, failure))
		}
		r.HTTP.CloseIdleConnections()
	}
	return err
}

// RotateRobot issues a new secret for a robot that the rules declare.
func (n *Node) RotateRobot(name string) Account {
	n.T.Helper()
	return n.IssueCredential(name, "robot", "rotate", name)
}

// IssueCredential runs a command that prints a new secret and its ID, and returns them as an account.
func (n *Node) IssueCredential(name string, args ...string) Account {
	n.T.Helper()
	var made struct{ Secret, ID string }
	if out := n.MustCLI(append(args, "-o", "json")...); json.Unmarshal([]byte(out), &made) != nil || made.Secret == "" || made.ID == "" {
		n.T.Fatalf("%v printed no secret and id: %s", args, out)
	}
	return Account{name, made.Secret, made.ID}
}
