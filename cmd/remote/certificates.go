package remote

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs/pemfile"
)

// CertDirs are where docker and podman look for the certificates of registries, for a user with this home.
func CertDirs(home string) []string {
	dirs := []string{"/etc/docker/certs.d", "/etc/containers/certs.d"}
	if home != "" {
		for _, dir := range []string{".docker", ".config/docker", ".config/containers"} {
			dirs = append(dirs, filepath.Join(home, dir, "certs.d"))
		}
	}
	return dirs
}

// tls reads a host's folders as docker does: *.crt are authorities, *.cert with *.key are the client's own. own says whether
// an authority was named for the host.
func (c Config) tls(host string) (_ *tls.Config, own bool, err error) {
	out := &tls.Config{RootCAs: x509.NewCertPool()}
	authorities := []string{c.CA}
	if c.CA == "" {
		authorities = c.files(host, ".crt")
		out.RootCAs = pemfile.SystemPool()
	}
	for _, file := range authorities {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, false, fmt.Errorf("read the CA certificate: %w", err)
		}
		if err := pemfile.AddTo(out.RootCAs, text); err != nil {
			return nil, false, fmt.Errorf("%s %w; to print a cluster's own CA certificate, run `pontoon cluster ca`", file, err)
		}
	}
	for _, file := range c.files(host, ".cert") {
		pair, err := pemfile.LoadKeyPair(file, strings.TrimSuffix(file, ".cert")+".key")
		switch {
		case err == nil:
			out.Certificates = append(out.Certificates, pair)
		case !errors.Is(err, fs.ErrPermission): // else it is the daemon's
			return nil, false, fmt.Errorf("read the client certificate %s: %w", file, err)
		}
	}
	return out, len(authorities) > 0, nil
}

func (c Config) files(host, extension string) (paths []string) {
	for _, dir := range c.CertDirs {
		entries, _ := os.ReadDir(filepath.Join(dir, host)) // most are not there, or are root's
		for _, e := range entries {
			if filepath.Ext(e.Name()) == extension {
				paths = append(paths, filepath.Join(dir, host, e.Name()))
			}
		}
	}
	return paths
}
