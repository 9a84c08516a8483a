package chaos

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/audittrail"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var (
	adminUser  = harness.User("ann")
	pushUser   = harness.User("ben")
	tokenOwner = harness.User("carla")
)

// guests is the number of users without permissions. It is so large that no request for a guest is pending when that guest
// is used again.
const guests = 1024

// guest returns a user without permissions. All guests share a password, so that it is hashed only once.
func guest(number int) harness.Account {
	return harness.Account{Name: fmt.Sprint("guest", number%guests), Password: "password of the guests"}
}

// permanentRules are the access rules, in JSON, so that both a rules file and the admin API accept them.
const permanentRules = `
  {"name": "admins", "who": ["user:ann"], "role": "admin", "repositories": ["**"]},
  {"name": "clients", "who": ["user:ben", "robot:ci"], "role": "maintainer", "repositories": ["**"]},
  {"name": "secrets", "who": ["user:carla", "robot:rotated"], "role": "developer", "repositories": ["granted/**"]}`

const accessFile = "rules: [" + permanentRules + `]
protect:
  - {name: releases, repositories: [protected/**, retained/**], tags: [v*, tmp-protected.*], move: nobody, delete: nobody}
`

// security holds the certificate and the logins that all registries of a run use.
type security struct {
	ca          *harness.CA
	certificate string // path without .crt and .key
	yaml        string // the sections of a node's configuration
}

func newSecurity(t testing.TB) security {
	t.Helper()
	ca := harness.NewCA(t)
	ca.Sign("registry", &x509.Certificate{SerialNumber: big.NewInt(2), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
	lines := []string{harness.Htpasswd(t, adminUser, pushUser, tokenOwner)}
	_, hash, _ := strings.Cut(harness.Htpasswd(t, guest(0)), ":")
	for i := range guests {
		lines = append(lines, guest(i).Name+":"+hash)
	}
	file := filepath.Join(ca.Dir, "htpasswd")
	harness.ReplaceFile(t, file, strings.Join(lines, ""))
	yaml := fmt.Sprintf("auth: {htpasswd: {realm: chaos, path: %q}}\nadmin: {allow: [%s/32]}\n", file, harness.ListedIP)
	return security{ca: ca, certificate: filepath.Join(ca.Dir, "registry"), yaml: yaml + harness.ShortTokensConfig}
}

// httpClient returns a client that verifies the certificate, logs in as the account, and records its writes.
func (a *testbed) httpClient(account harness.Account, tokens, keepAlive bool) *http.Client {
	roots := x509.NewCertPool()
	roots.AddCert(a.security.ca.Cert)
	// The nodes trust 127.0.0.1 as a proxy, so a direct request from there has no client address for admin.allow.
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(harness.ListedIP)}}
	transport := &http.Transport{MaxIdleConnsPerHost: 8, DisableCompression: true, DisableKeepAlives: !keepAlive,
		DialContext: dialer.DialContext, TLSHandshakeTimeout: requestTimeout,
		// Many requests open a connection, and the default key exchange costs more than the request.
		TLSClientConfig: &tls.Config{RootCAs: roots, CurvePreferences: []tls.CurveID{tls.CurveP256}}}
	recording := audittrail.RecordingTransport{Transport: transport, Recorder: a.requests}
	return &http.Client{
		Transport:     &loginTransport{RecordingTransport: recording, account: account, useTokens: tokens},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// registryClient returns a client for an address that logs in with a password.
func (a *testbed) registryClient(addr string, keepAlive bool) *harness.Client {
	client := a.httpClient(pushUser, false, keepAlive)
	client.Timeout = time.Minute
	return &harness.Client{BaseURL: "https://" + addr, HTTP: client}
}

// loginTransport authenticates the requests that have no Authorization header.
type loginTransport struct {
	audittrail.RecordingTransport
	account harness.Account
	// useTokens exchanges the credentials for registry tokens, which are then sent to any node.
	useTokens bool
	tokens    sync.Map // path of the token request → Authorization header
}

// RoundTrip implements http.RoundTripper. Like a real client, it replaces a rejected token once.
func (l *loginTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get("Authorization") != "" {
		return l.RecordingTransport.RoundTrip(r)
	}
	if !l.useTokens {
		return l.sendAs(r, l.account.BasicAuth())
	}
	path := tokenPath(r.URL)
	if token, cached := l.tokens.Load(path); cached {
		response, err := l.sendAs(r, token.(string))
		if err != nil || response.StatusCode != http.StatusUnauthorized {
			return response, err
		}
		response.Body.Close()
	}
	login, err := http.NewRequestWithContext(r.Context(), http.MethodGet, "https://"+r.URL.Host+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := l.sendAs(login, l.account.BasicAuth())
	if err != nil || response.StatusCode != http.StatusOK {
		return response, err
	}
	var granted struct{ Token string }
	err = json.NewDecoder(response.Body).Decode(&granted)
	response.Body.Close()
	if err != nil {
		return nil, fmt.Errorf("read token: %w", err)
	}
	l.tokens.Store(path, "Bearer "+granted.Token)
	return l.sendAs(r, "Bearer "+granted.Token)
}

// sendAs sends a copy of the request with an Authorization header.
func (l *loginTransport) sendAs(r *http.Request, authorization string) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", authorization)
	if r.GetBody != nil {
		body, err := r.GetBody()
		if err != nil {
			return nil, err
		}
		r.Body = body
	}
	return l.RecordingTransport.RoundTrip(r)
}

var repositoryPattern = regexp.MustCompile(`^/v2/(.+)/(?:manifests|blobs|tags|referrers)/`)

// tokenPath returns the path and query that request a token for a URL of the registry.
func tokenPath(u *url.URL) string {
	scopes := []string{"registry:catalog:*"}
	if match := repositoryPattern.FindStringSubmatch(u.Path); match != nil {
		scopes = []string{"repository:" + match[1] + ":pull,push,delete"}
	}
	if from := u.Query().Get("from"); from != "" {
		scopes = append(scopes, "repository:"+from+":pull")
	}
	return harness.TokenPath + "?" + url.Values{"service": {"pontoon"}, "scope": scopes}.Encode()
}
