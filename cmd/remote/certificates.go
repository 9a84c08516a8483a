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

// CertDirs returns the directories in which Docker and Podman look for registry certificates, for a user with the given
// home.
func CertDirs(home string) []string {
	dirs := []string{"/etc/docker/certs.d", "/etc/containers/certs.d"}
	if home != "" {
		for _, dir := range []string{".docker", ".config/docker", ".config/containers"} {
			dirs = append(dirs, filepath.Join(home, dir, "certs.d"))
		}
	}
	return dirs
}

// tls loads a host's certificates as Docker does: *.crt files are CAs, and *.cert with *.key are client certificates.
// hasCA reports whether a CA is configured for the host.
func (c Config) tls(host string) (_ *tls.Config, hasCA bool, err error) {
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
		case !errors.Is(err, fs.ErrPermission): // an unreadable key belongs to the Docker daemon
			return nil, false, fmt.Errorf("read the client certificate %s: %w", file, err)
		}
	}
	return out, len(authorities) > 0, nil
}

// HasCA reports whether a CA is configured for HOST[:PORT], in addition to or instead of the system's CAs.
func (c Config) HasCA(host string) bool { return c.CA != "" || len(c.files(host, ".crt")) > 0 }

func (c Config) files(host, extension string) (paths []string) {
	for _, dir := range c.CertDirs {
		entries, _ := os.ReadDir(filepath.Join(dir, host)) // most are missing or readable only by root
		for _, e := range entries {
			if filepath.Ext(e.Name()) == extension {
				paths = append(paths, filepath.Join(dir, host, e.Name()))
			}
		}
	}
	return paths
}
