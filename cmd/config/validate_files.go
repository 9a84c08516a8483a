package config

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/api/logging"
	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/cluster"
)

// maxFileSize is the size limit of a file that a key names, in bytes. A bundle of all public CAs has about 256 KiB.
const maxFileSize = 16 << 20

// checkFiles verifies that every file named by a key is readable. It runs before any check that reads one.
func (v *validator) checkFiles() {
	for _, k := range v.keys.keys {
		if k.file == "" || !v.relevant(k.path) {
			continue
		}
		for _, path := range textsOf(k.into) {
			if path == redacted {
				v.reject(k.path, ErrMisplaced)
			} else if err := checkReadable(path); errors.Is(err, fs.ErrNotExist) {
				v.reject(k.path, fmt.Errorf("%s does not exist: %s", path, strings.ReplaceAll(k.file, "FILE", path)))
			} else if err != nil {
				v.reject(k.path, err)
			} else {
				v.warnOfDamagedCertificates(k.path, path)
			}
		}
	}
}

// warnOfDamagedCertificates reports certificate blocks that TLS would skip without an error.
func (v *validator) warnOfDamagedCertificates(key, path string) {
	if isInheritedFD(path) {
		return
	}
	file, _ := os.ReadFile(path) // the setting's own check reports a file that cannot be read
	if all, damaged := pemfile.Certificates(file); damaged > 0 && len(all) > 0 {
		v.notice(key, "%s: %d of %d certificates are truncated or damaged, and are ignored: copy the file again",
			path, damaged, damaged+len(all))
		v.Warnings = append(v.Warnings, v.keys.notices[len(v.keys.notices)-1])
	}
}

func textsOf(v value) (all []string) {
	switch v := v.plain().(type) {
	case string:
		all = []string{v}
	case []string:
		all = v
	}
	var given []string
	for _, s := range all {
		if s != "" {
			given = append(given, s)
		}
	}
	return given
}

// checkReadable returns an error if the file cannot be read completely. It opens only regular files, because a pipe
// blocks until it has a writer and a device may never end.
func checkReadable(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return errors.New(permissionMessage(path))
	case err != nil:
		return err
	case isInheritedFD(path):
		return nil
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is %s, expected a file", path, kindOfFile(info.Mode()))
	case info.Size() > maxFileSize:
		return fmt.Errorf("%s has %d bytes, expected at most %d", path, info.Size(), maxFileSize)
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return errors.New(permissionMessage(path))
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// isInheritedFD reports whether path is a descriptor from the shell, as in <(command). It can be read only once, and
// startup needs it.
func isInheritedFD(path string) bool {
	return strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/self/fd/") || path == "/dev/stdin"
}

func kindOfFile(m fs.FileMode) string {
	switch {
	case m.IsRegular():
		return "a file"
	case m.IsDir():
		return "a directory"
	case m&fs.ModeNamedPipe != 0:
		return "a pipe"
	case m&fs.ModeSocket != 0:
		return "a socket"
	}
	return "a device"
}

// skipFiles reports whether the contents of a section's files must not be validated: in a syntax-only check, if the
// section already has a problem, or if a file can be read only once.
func (v *validator) skipFiles(section string) bool {
	if v.occasion == Elsewhere || v.hasProblem(section) {
		return true
	}
	for _, k := range v.keys.keys {
		if k.file != "" && strings.HasPrefix(k.path, section+".") && slices.ContainsFunc(textsOf(k.into), isInheritedFD) {
			return true
		}
	}
	return false
}

func (v *validator) checkLogging() {
	_, err := logging.New(io.Discard, logging.Config{Level: v.Log.Level, Formatter: v.Log.Formatter, Fields: v.Log.Attributes()})
	v.reject("log", err)
}

// checkHtpasswd validates the auth section and reads the htpasswd file.
func (v *validator) checkHtpasswd() {
	c := v.ForAuth(v.metrics, v.log)
	if err := c.Validate(); err != nil || v.skipFiles("auth") {
		v.reject("auth", err)
		return
	}
	access, err := auth.New(c)
	if err != nil {
		v.reject("auth", err)
		return
	}
	if v.occasion == Asked {
		for _, fault := range access.Unusable() {
			v.notice("auth.htpasswd.path", "%s, %s: this line cannot be used to log in", v.Auth.Path, fault)
			v.Warnings = append(v.Warnings, v.keys.notices[len(v.keys.notices)-1])
		}
	}
}

// checkListener validates the http section and its certificates.
func (v *validator) checkListener() {
	server, err := v.newServer()
	if err != nil {
		v.reject("http.tls.names", err) // errors without a key concern the cluster-issued certificate
		return
	}
	if v.skipFiles("http.tls") {
		return
	}
	if err := server.Reload(); err != nil {
		v.reject("http.tls", errors.Unwrap(err))
		return
	}
	v.Expiring = server.Expiring()
	if ends := server.CertificateExpiry(); v.occasion == Asked && !ends.IsZero() && time.Now().After(ends) {
		v.notice("http.tls.certificate", "%s expired at %s, so clients reject it: renew it; a running node reloads the file automatically",
			v.HTTP.TLS.Certificate, ends.UTC().Format(time.RFC3339))
	}
}

// newServer builds the registry's HTTP server, which opens nothing until it runs.
func (v *validator) newServer() (*api.Server, error) {
	health, err := api.NewHealth(api.HealthConfig{Node: stubNode{}})
	if err != nil {
		return nil, err
	}
	// Any secret will do, because only the names in the certificate are validated.
	trust, err := cluster.NewTrust([]string{cluster.GenerateSecret()}, "public", nil)
	if err != nil {
		return nil, err
	}
	c, err := v.ForAPI(v.host, trust, v.metrics, v.log)
	if err != nil {
		return nil, err
	}
	c.Handler, c.Health = http.NotFoundHandler(), health
	return api.New(c)
}

// stubNode is the api.Node of a server that never runs.
type stubNode struct{}

// Ready implements api.Node.
func (stubNode) Ready(context.Context) error {
	return errors.New("the server was created only to validate the configuration")
}

// Started implements api.Node.
func (stubNode) Started() bool { return false }

// DebugState implements api.Node.
func (stubNode) DebugState() any { return nil }

// checkNodes validates the cluster section, including the secret and the operator's CA.
func (v *validator) checkNodes(ctx context.Context) {
	secrets := []string{cluster.GenerateSecret()} // placeholder for a single node that has no secret yet
	skip := v.skipFiles("cluster")
	if path := v.SecretPath(); !skip && (v.Cluster.SecretFile != "" || exists(path)) {
		read, warning, err := cluster.ReadSecretFile(path)
		if err != nil {
			v.reject("cluster.secretfile", v.withSecretRemedy(err))
			return
		}
		secrets = read
		if warning != "" && v.occasion == Asked {
			v.notice("cluster.secretfile", "%s", warning)
		}
	}
	v.checkJoin()
	c := v.ForCluster(secrets, v.metrics, v.log)
	err := c.Validate()
	if err == nil && c.OperatorCA != nil && !skip {
		err = c.OperatorCA.Examine(time.Now())
		v.Expiring = errors.Join(v.Expiring, c.OperatorCA.Expiring(time.Now()))
	}
	v.reject("cluster", err)
	if err == nil && v.occasion == Asked {
		v.checkAdvertise(ctx, c)
	}
}

// dnsTimeout limits DNS lookups during validation. Startup waits longer.
const dnsTimeout = 2 * time.Second

// checkAdvertise determines the addresses that this node would advertise.
func (v *validator) checkAdvertise(ctx context.Context, c cluster.Config) {
	ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
	defer cancel()
	r, err := c.Reach(ctx)
	switch {
	case err == nil:
		for _, w := range r.Warnings {
			v.notice("cluster.advertise", "%s", w)
		}
		v.Reach = r
	case cluster.MayCome(err) || ctx.Err() != nil:
		unknown := "is not set, and this node's address"
		if c.Advertise != "" {
			unknown = "is " + c.Advertise + ", but this node's gossip address"
		}
		v.notice("cluster.advertise", "%s cannot be determined now; at startup the node waits for it, and exits if it stays unknown: %s",
			unknown, oneLine(err.Error()))
	default:
		v.reject("cluster.advertise", err)
	}
}

// checkJoin adds notices for entries of cluster.join that would block the first start forever. They are not errors,
// because a cluster that is already bootstrapped still works.
func (v *validator) checkJoin() {
	seen := map[string]bool{}
	for _, addr := range v.Cluster.Join {
		host, _, err := net.SplitHostPort(addr)
		if _, parseErr := netip.ParseAddr(host); err != nil || host == "" || (parseErr != nil && strings.ContainsRune(host, ':')) {
			v.notice("cluster.join", "%q is not a valid node address: use a host name or an IP address, with a port if it is not 7946",
				addr)
		}
		if seen[addr] && !v.keys.named("cluster.expect") {
			v.notice("cluster.join", "lists %s twice, so a new cluster waits for %d nodes: remove the duplicate, or set cluster.expect",
				addr, v.Cluster.Expect)
		}
		seen[addr] = true
		if key := v.nonGossipKey(portOf(addr)); key != "" {
			v.notice("cluster.join", "%q uses the port of %s: use the port of cluster.gossip.addr, %s",
				addr, key, portOf(v.Cluster.GossipAddr))
		}
	}
}

// nonGossipKey returns the key of a listener other than gossip that uses port, or "".
func (v *validator) nonGossipKey(port string) string {
	if port == portOf(v.Cluster.GossipAddr) {
		return ""
	}
	for _, l := range []struct{ key, addr string }{
		{"http.addr", v.HTTP.Addr}, {"http.debug.addr", v.HTTP.DebugAddr}, {"cluster.addr", v.Cluster.Addr},
	} {
		if port == portOf(l.addr) {
			return l.key
		}
	}
	return ""
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
