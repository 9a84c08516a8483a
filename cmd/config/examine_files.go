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

// fileBound is the longest file that a key may name, in bytes: a bundle of all public authorities has a quarter of a MiB.
const fileBound = 16 << 20

// files looks at every file that a key names, before anybody reads one.
func (e *examination) files() {
	for _, k := range e.keys.keys {
		if k.file == "" || !e.relevant(k.path) {
			continue
		}
		for _, path := range textsOf(k.into) {
			if path == redacted {
				e.refuse(k.path, ErrMisplaced)
			} else if err := readable(path); errors.Is(err, fs.ErrNotExist) {
				e.refuse(k.path, fmt.Errorf("%s does not exist: %s", path, strings.ReplaceAll(k.file, "FILE", path)))
			} else if err != nil {
				e.refuse(k.path, err)
			} else {
				e.warnOfDamagedCertificates(k.path, path)
			}
		}
	}
}

// warnOfDamagedCertificates reports certificate blocks that TLS would skip without an error.
func (e *examination) warnOfDamagedCertificates(key, path string) {
	if handed(path) {
		return
	}
	file, _ := os.ReadFile(path) // the setting's own check reports a file that cannot be read
	if all, damaged := pemfile.Certificates(file); damaged > 0 && len(all) > 0 {
		e.tell(key, "%s: %d of %d certificates are truncated or damaged, and are ignored: copy the file again", path, damaged, damaged+len(all))
		e.Warnings = append(e.Warnings, e.keys.notices[len(e.keys.notices)-1])
	}
}

func textsOf(v value) (all []string) {
	switch v := v.plain().(type) {
	case string:
		all = []string{v}
	case []string:
		all = v
	}
	var said []string
	for _, s := range all {
		if s != "" {
			said = append(said, s)
		}
	}
	return said
}

// readable answers why a file cannot be read as a whole. It opens regular files only: reading a pipe waits for its writer, and a
// device may never end.
func readable(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return errors.New(notForUs(path))
	case err != nil:
		return err
	case handed(path):
		return nil
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is %s, expected a file", path, kindOfFile(info.Mode()))
	case info.Size() > fileBound:
		return fmt.Errorf("%s has %d bytes, expected at most %d", path, info.Size(), fileBound)
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return errors.New(notForUs(path))
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// handed is true for a descriptor that the shell opened for us, as for <(command): its bytes come once, and the start needs them.
func handed(path string) bool {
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

// unread is true when what the files below a section say is not to be judged: they are elsewhere, one cannot be read, or only once.
func (e *examination) unread(section string) bool {
	if e.on == Elsewhere || e.wrong(section) {
		return true
	}
	for _, k := range e.keys.keys {
		if k.file != "" && strings.HasPrefix(k.path, section+".") && slices.ContainsFunc(textsOf(k.into), handed) {
			return true
		}
	}
	return false
}

func (e *examination) logging() {
	_, err := logging.New(io.Discard, logging.Config{Level: e.Log.Level, Formatter: e.Log.Formatter, Fields: e.Log.Attributes()})
	e.refuse("log", err)
}

// login reads the htpasswd file.
func (e *examination) login() {
	c := e.ForAuth(e.metrics, e.log)
	if err := c.Validate(); err != nil || e.unread("auth") {
		e.refuse("auth", err)
		return
	}
	access, err := auth.New(c)
	if err != nil {
		e.refuse("auth", err)
		return
	}
	if e.on == Asked {
		for _, fault := range access.Unusable() {
			e.tell("auth.htpasswd.path", "%s, %s: this line cannot be used to log in", e.Auth.Path, fault)
			e.Warnings = append(e.Warnings, e.keys.notices[len(e.keys.notices)-1])
		}
	}
}

// listener judges section http, with its certificates.
func (e *examination) listener() {
	server, err := e.server()
	if err != nil {
		e.refuse("http.tls.names", err) // unless it says another key: the certificate that the cluster would issue
		return
	}
	if e.unread("http.tls") {
		return
	}
	if err := server.Reload(); err != nil {
		e.refuse("http.tls", errors.Unwrap(err))
		return
	}
	e.Expiring = server.Expiring()
	if ends := server.CertificateExpiry(); e.on == Asked && !ends.IsZero() && time.Now().After(ends) {
		e.tell("http.tls.certificate", "%s expired at %s, so clients reject it: renew it; a running node reloads the file automatically",
			e.HTTP.TLS.Certificate, ends.UTC().Format(time.RFC3339))
	}
}

// server is the registry's, which opens nothing until it runs.
func (e *examination) server() (*api.Server, error) {
	health, err := api.NewHealth(api.HealthConfig{Node: unopened{}})
	if err != nil {
		return nil, err
	}
	// Whatever the secret is: this is about the names in the certificate.
	trust, err := cluster.NewTrust([]string{cluster.GenerateSecret()}, "public", nil)
	if err != nil {
		return nil, err
	}
	c, err := e.ForAPI(e.host, trust, e.metrics, e.log)
	if err != nil {
		return nil, err
	}
	c.Handler, c.Health = http.NotFoundHandler(), health
	return api.New(c)
}

// unopened is api.Node of a server that never runs.
type unopened struct{}

// Ready implements api.Node.
func (unopened) Ready(context.Context) error {
	return errors.New("the server was created only to validate the configuration")
}

// Started implements api.Node.
func (unopened) Started() bool { return false }

// DebugState implements api.Node.
func (unopened) DebugState() any { return nil }

// nodes judges section cluster, with the secret and the operator's own authority.
func (e *examination) nodes(ctx context.Context) {
	secrets := []string{cluster.GenerateSecret()} // of a node alone that has not made its own yet
	unread := e.unread("cluster")
	if path := e.SecretPath(); !unread && (e.Cluster.SecretFile != "" || exists(path)) {
		read, warning, err := cluster.ReadSecretFile(path)
		if err != nil {
			e.refuse("cluster.secretfile", e.noSecret(err))
			return
		}
		if secrets = read; warning != "" && e.on == Asked {
			e.tell("cluster.secretfile", "%s", warning)
		}
	}
	e.joins()
	c := e.ForCluster(secrets, e.metrics, e.log)
	err := c.Validate()
	if err == nil && c.OperatorCA != nil && !unread {
		err = c.OperatorCA.Examine(time.Now())
		e.Expiring = errors.Join(e.Expiring, c.OperatorCA.Expiring(time.Now()))
	}
	e.refuse("cluster", err)
	if err == nil && e.on == Asked {
		e.reach(ctx, c)
	}
}

// reachTime is how long DNS has to answer. A start has more patience.
const reachTime = 2 * time.Second

// reach finds out where other nodes would be told that this one is.
func (e *examination) reach(ctx context.Context, c cluster.Config) {
	ctx, cancel := context.WithTimeout(ctx, reachTime)
	defer cancel()
	r, err := c.Reach(ctx)
	switch {
	case err == nil:
		for _, w := range r.Warnings {
			e.tell("cluster.advertise", "%s", w)
		}
		e.Reach = r
	case cluster.MayCome(err) || ctx.Err() != nil:
		unknown := "is not set, and this node's address"
		if c.Advertise != "" {
			unknown = "is " + c.Advertise + ", but this node's gossip address"
		}
		e.tell("cluster.advertise", "%s cannot be determined now; at startup the node waits for it, and exits if it stays unknown: %s", unknown, oneLine(err.Error()))
	default:
		e.refuse("cluster.advertise", err)
	}
}

// joins tells of a list for which a first start would wait for ever. A cluster that was founded goes on with it.
func (e *examination) joins() {
	seen := map[string]bool{}
	for _, addr := range e.Cluster.Join {
		host, _, err := net.SplitHostPort(addr)
		if _, not := netip.ParseAddr(host); err != nil || host == "" || not != nil && strings.ContainsRune(host, ':') {
			e.tell("cluster.join", "%q is not a valid node address: use a host name or an IP address, with a port if it is not 7946", addr)
		}
		if seen[addr] && !e.keys.named("cluster.expect") {
			e.tell("cluster.join", "lists %s twice, so a new cluster waits for %d nodes: remove the duplicate, or set cluster.expect", addr, e.Cluster.Expect)
		}
		seen[addr] = true
		if key := e.listensAt(portOf(addr)); key != "" {
			e.tell("cluster.join", "%q uses the port of %s: use the port of cluster.gossip.addr, %s", addr, key, portOf(e.Cluster.GossipAddr))
		}
	}
}

// listensAt answers the key of a port where no node can be joined.
func (e *examination) listensAt(port string) string {
	if port == portOf(e.Cluster.GossipAddr) {
		return ""
	}
	for _, l := range []struct{ key, addr string }{
		{"http.addr", e.HTTP.Addr}, {"http.debug.addr", e.HTTP.DebugAddr}, {"cluster.addr", e.Cluster.Addr},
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
