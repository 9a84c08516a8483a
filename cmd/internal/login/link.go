package login

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/cli/cli/config/types"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cmd/remote"
)

// caParameter is the query parameter of a link that has the fingerprint of the registry's CA.
const caParameter = "ca"

// Link is a single-use link for choosing a password.
type Link struct {
	registry url.URL
	token    string
	// authorities are the fingerprints of the registry's CAs. There are two during a rotation.
	authorities []string
}

// ParseLink parses a link from `pontoon user create` or `pontoon user reset`. Its errors do not quote the link.
func ParseLink(text string) (Link, error) {
	u, err := url.Parse(strings.Trim(text, " \t<>\"'"))
	if err != nil || u.Scheme == "" || u.Host == "" || u.User != nil || u.Path != auth.LinkPath || u.Fragment == "" {
		return Link{}, errors.New("expected a complete link, such as https://registry.example.com" + auth.LinkPath + "#TOKEN")
	}
	return Link{url.URL{Scheme: u.Scheme, Host: u.Host}, u.Fragment, u.Query()[caParameter]}, nil
}

// CAQuery returns the query of a link to a registry with the given PEM certificates as its CAs.
func CAQuery(bundle []byte) (string, error) {
	query := url.Values{}
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		ca, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return "", err
		}
		query.Add(caParameter, fingerprint(ca))
	}
	return query.Encode(), nil
}

func fingerprint(c *x509.Certificate) string {
	return fmt.Sprintf("%x", sha256.Sum256(c.RawSubjectPublicKeyInfo))
}

// Connect returns a client of the link's registry, which it has verified without sending the token.
//
// If c has no CA for the registry, and the registry's CA is unknown but has the link's fingerprint, Connect saves that CA
// below the first writable directory of saveIn, and returns the file's path. The file applies only to this registry.
//
// Anyone can write a link with any host and fingerprint. So Connect calls confirm first, and saves no CA for a registry that
// the user has logged in to, whose stored password would then go to the server of the link's author.
func (l Link) Connect(
	ctx context.Context, c remote.Config, saveIn []string, confirm func(question string) error,
) (r Registry, savedCA string, err error) {
	c.Registry = l.registry.String()
	r.Client, err = remote.Reach(ctx, c)
	if err != nil {
		return r, "", err
	}
	err = r.call(ctx, http.MethodGet, nil, nil, &auth.Providers{})
	unverified, ok := errors.AsType[*tls.CertificateVerificationError](err)
	if !ok || len(l.authorities) == 0 || c.HasCA(r.Host()) {
		return r, "", err
	}
	ca, err := l.findCA(unverified.UnverifiedCertificates)
	if err != nil {
		return r, "", fmt.Errorf("%s cannot be verified, so nothing was sent: %w", r.Host(), err)
	}
	if err := checkNoLogin(ctx, r.Host()); err != nil {
		return r, "", err
	}
	question := "The link adds a certificate authority for " + Printable(r.Host()) + ". Is it from that registry's admin?"
	if err := confirm(question); err != nil {
		return r, "", err
	}
	c.CA, err = saveCA(saveIn, r.Host(), ca)
	if err != nil {
		return r, "", fmt.Errorf("save the CA certificate of %s: %w", r.Host(), err)
	}
	r.Client, err = remote.Reach(ctx, c)
	return r, c.CA, err
}

// checkNoLogin returns an error if docker or podman has credentials for host.
func checkNoLogin(ctx context.Context, host string) error {
	files, err := openCredentialFiles(host)
	if err != nil {
		return err
	}
	for _, f := range files {
		var stored types.AuthConfig
		err := remote.WithHelper(ctx, func() (err error) {
			stored, err = f.GetCredentialsStore(host).Get(host)
			return err
		})
		if err != nil {
			return fmt.Errorf("read the logins in %s: %w", f.Filename, err)
		}
		if stored.Password != "" || stored.IdentityToken != "" {
			return fmt.Errorf("%s has a certificate from an unknown CA, so nothing was sent. A link cannot add a CA for a registry that "+
				"you have logged in to: get the CA certificate from your admin, and specify it with --registry-ca", host)
		}
	}
	return nil
}

// findCA returns the certificate of a server's chain that has the link's fingerprint and has signed the first certificate.
func (l Link) findCA(chain []*x509.Certificate) (*x509.Certificate, error) {
	i := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return slices.Contains(l.authorities, fingerprint(c)) })
	if i < 0 {
		return nil, errors.New("its CA is not the one in the link. Ask for a new link")
	}
	ca := chain[i]
	if err := ca.CheckSignatureFrom(ca); err != nil { // the fingerprint covers only the key
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, DNSName: l.registry.Hostname()})
	return ca, err
}

// DockerCertDir is where Docker Engine looks for the CAs of registries. Podman and skopeo read it too.
const DockerCertDir = "/etc/docker/certs.d"

// CADirs returns the directories in which a user with the given home may save a CA, in order of preference.
func CADirs(home string) []string {
	if home == "" {
		return []string{DockerCertDir}
	}
	return []string{DockerCertDir, filepath.Join(home, ".config/containers/certs.d")}
}

func saveCA(dirs []string, host string, ca *x509.Certificate) (path string, err error) {
	for _, dir := range dirs {
		path = filepath.Join(dir, host, "ca.crt")
		err = createFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw}))
		if err == nil || errors.Is(err, fs.ErrExist) {
			break
		}
	}
	return path, err
}

func createFile(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
