package setup

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"

	"golang.org/x/crypto/bcrypt"
	encoding "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

const (
	configFile      = "config.yml"
	secretFile      = "secret"
	usersFile       = "htpasswd"
	authorityFile   = "ca.crt"
	certificateFile = "tls.crt"
	keyFile         = "tls.key"
	mountFile       = "mount.conf"

	// maxInput is the maximum size of a file that a flag names, in bytes.
	maxInput = 1 << 20
)

// file is a file to write. forNodes reports that every node needs it.
type file struct {
	name     string
	content  []byte
	forNodes bool
}

// files generates all files in memory.
func (p *Plan) files() (all []file, err error) {
	if p.Start {
		if err := p.deriveFirstAdmin(); err != nil {
			return nil, err
		}
	}
	parts := []func() ([]file, error){p.configuration, p.secret, p.login, p.userCertificate, p.storeFiles, p.loginFiles, p.balancerFile}
	for _, part := range parts {
		files, err := part()
		if err != nil {
			return nil, err
		}
		all = append(all, files...)
	}
	return all, nil
}

// configuration generates the configuration file, and validates it as a node would, without this shell's environment
// variables.
func (p *Plan) configuration() (_ []file, err error) {
	for _, s := range p.Stores() {
		if s.SecretKeyFile == "" || s.Driver == "gcs" {
			continue
		}
		if s.SecretKey, err = readLine(s.SecretKeyFile); err != nil {
			return nil, flagError(s.flags("--secret-key-file"), err)
		}
	}
	content, err := p.render(configFile)
	if err != nil {
		return nil, err
	}
	_, err = config.Parse(configFile, content, config.Host{Name: "localhost"})
	return []file{{configFile, content, true}}, err
}

func (p *Plan) secret() ([]file, error) {
	secrets, err := p.clusterSecrets()
	if err != nil {
		return nil, err
	}
	files := []file{{secretFile, []byte(strings.Join(secrets, "\n") + "\n"), true}}
	if !p.Issued() {
		return files, nil
	}
	trust, err := cluster.NewTrust(secrets, "setup", nil)
	if err != nil {
		return nil, err
	}
	return append(files, file{authorityFile, trust.PublicCA(), false}), nil
}

func (p *Plan) login() (_ []file, err error) {
	if !p.UsesHtpasswd() {
		return nil, nil
	}
	if p.Standby {
		return p.primaryUsers()
	}
	if err := p.choosePassword(); err != nil {
		return nil, err
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(p.password), bcrypt.DefaultCost)
	return []file{{usersFile, fmt.Appendf(nil, "%s:%s\n", p.User, hash), true}}, err
}

// userCertificate reads the certificate and key that the operator supplied. It rejects a certificate that clients would
// reject even if they trusted its CA.
func (p *Plan) userCertificate() ([]file, error) {
	if p.CertificateFile == "" {
		return nil, nil
	}
	chain, err := readFile(p.CertificateFile)
	if err != nil {
		return nil, flagError("--certificate", err)
	}
	key, err := readFile(p.KeyFile)
	if err != nil {
		return nil, flagError("--key", err)
	}
	pair, err := pemfile.KeyPair(chain, key)
	if err != nil {
		return nil, flagError("--certificate and --key", err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(pair.Leaf)
	for _, name := range p.Names {
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name}); err != nil {
			return nil, flagError("--certificate", err)
		}
	}
	// The load balancer may read these files too, and it accepts only plain PEM.
	return []file{{certificateFile, pemfile.Normalize(chain), !p.EndsTLS()}, {keyFile, pemfile.Normalize(key), !p.EndsTLS()}}, nil
}

func (p *Plan) balancerFile() ([]file, error) {
	b, ok := balancers()[p.Balancer]
	if !ok {
		return nil, nil
	}
	content, err := p.render(b.file)
	files := []file{{b.file, content, false}}
	if err != nil || !p.Start || p.Balancer != HAProxy {
		return files, err
	}
	content, err = p.render(haproxyUnit)
	return append(files, file{haproxyUnit, content, false}), err
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(io.LimitReader(f, maxInput+1))
	if len(content) > maxInput {
		err = fmt.Errorf("%s is longer than %d bytes", path, maxInput)
	}
	return content, errors.Join(err, f.Close())
}

// readSecretFile reads a text file with a secret, and converts it to UTF-8 without a byte order mark.
func readSecretFile(path string) ([]byte, error) {
	if config.Misplaced(path) {
		return nil, config.ErrMisplaced
	}
	content, err := readFile(path)
	if err == nil {
		content, _, err = transform.Bytes(encoding.BOMOverride(transform.Nop), content) // PowerShell's > writes UTF-16
	}
	return content, err
}

// readLine reads a secret from a file with one line, and removes the line ending.
func readLine(path string) (string, error) {
	content, err := readSecretFile(path)
	line := strings.TrimRight(string(content), "\r\n")
	if err == nil && (line == "" || strings.ContainsFunc(line, unicode.IsControl)) {
		err = fmt.Errorf("%s: expected one line of text", path)
	}
	return line, err
}
