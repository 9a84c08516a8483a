// Package site runs real single-node registries in a testing/synctest bubble, with TLS and logins, for the whole-product test.
//
// # Guarantees
//
//   - Each site is built by server.Serve from a configuration file, and is restored by the real command.
//   - All connections use an in-memory network. Close removes all files.
//
// # Non-guarantees
//
//   - Goroutine scheduling and crypto/rand are not seeded.
//   - Only clients, the scanner and the receiver are safe for concurrent use.
package site

import (
	"context"
	"crypto/ecdsa"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/memnet"
)

const (
	// Admin is the user that the access rule "admins" makes a registry-wide admin. A new site has no other rule.
	Admin = "admin"
	// Password is the password of every user.
	Password = "correct-horse-battery"
	// TrashKeep is the default of trash.keep.
	TrashKeep = 10 * time.Minute
	// GCGrace is the default of gc.grace.
	GCGrace = 5 * time.Minute
	// GCDelay is the default of gc.delay.
	GCDelay = time.Minute
)

// Config configures a World. All fields are optional.
type Config struct {
	// Users can log in to both sites, in addition to Admin.
	Users []string
	// Settings and PeerSettings override settings of the main site and of the peer, such as "trash.keep". Values are YAML,
	// in which $dir is the directory of the site.
	Settings, PeerSettings map[string]string
	// Scanner makes the main site use World.Scanner.
	Scanner bool
	// Issuer is the name of an OIDC provider for the users of the main site. See World.IDToken.
	Issuer string
	// Log receives the logs of both sites. It must be safe for concurrent use. Default: no log.
	Log io.Writer
}

// World holds the sites and services of one run.
type World struct {
	Main     *Site
	Scanner  *Scanner
	Receiver Receiver

	cfg      Config
	dir      string
	network  *memnet.Network
	servers  *serverNetwork
	peer     *Site
	services []*http.Server
	serving  sync.WaitGroup

	issuerKey *ecdsa.PrivateKey
	userLines []byte // of Admin and Config.Users

	mu sync.Mutex // guards called
	// called holds the admin methods that clients have called.
	called map[string]bool
}

// Open starts the main site. It must be called in a synctest bubble.
func Open(ctx context.Context, c Config) (*World, error) {
	time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))) // A bubble starts before the cluster's CA is valid.
	dir, err := os.MkdirTemp("", "site")
	if err != nil {
		return nil, err
	}
	w := &World{Scanner: &Scanner{severities: map[string][]string{}}, cfg: c, dir: dir, network: memnet.New(), called: map[string]bool{}}
	w.servers = &serverNetwork{Network: w.network, peerAddress: w.network.AddHost("peer.test").String() + ":443"}
	settings := map[string]string{}
	if c.Scanner {
		w.Scanner.URL = w.Serve("scanner.test", w.Scanner.handler())
		settings["scan.scanners"] = fmt.Sprintf("[{name: %s, url: %q}]", ScannerName, w.Scanner.URL)
	}
	w.Receiver.URL = w.Serve("receiver.test", &w.Receiver)
	maps.Copy(settings, c.Settings)
	if c.Issuer != "" {
		if settings["auth.oidc"], err = w.createIssuer(c.Issuer); err != nil {
			return nil, errors.Join(err, w.Close())
		}
	}
	if err := w.writeUsers(); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	w.Main, err = w.openSite(ctx, "main", settings)
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

func (w *World) writeUsers() error {
	hash, err := bcrypt.GenerateFromPassword([]byte(Password), bcrypt.MinCost)
	if err != nil {
		return err
	}
	file := fmt.Appendf(nil, "%s:%s\n", Admin, hash)
	for _, user := range w.cfg.Users {
		if user != Admin {
			file = fmt.Appendf(file, "%s:%s\n", user, hash)
		}
	}
	w.userLines = file
	return w.SetExtraUsers()
}

// SetExtraUsers replaces the users that the htpasswd file has in addition to Admin and Config.Users. Each gets a new hash of Password.
// The prefix ! of a name moves to the hash, which locks the user.
func (w *World) SetExtraUsers(names ...string) error {
	file := slices.Clone(w.userLines)
	for _, name := range names {
		hash, err := bcrypt.GenerateFromPassword([]byte(Password), bcrypt.MinCost)
		if err != nil {
			return err
		}
		name, locked := strings.CutPrefix(name, "!")
		if locked {
			hash = append([]byte("!"), hash...)
		}
		file = fmt.Appendf(file, "%s:%s\n", name, hash)
	}
	return os.WriteFile(filepath.Join(w.dir, "htpasswd"), file, 0o600)
}

// Peer returns the second site, which serves as mirror target and cache upstream. The first call starts it.
func (w *World) Peer(ctx context.Context) (peer *Site, err error) {
	if w.peer == nil {
		w.peer, err = w.openSite(ctx, "peer", w.cfg.PeerSettings)
	}
	return w.peer, err
}

// Running returns the sites whose servers run.
func (w *World) Running() []*Site {
	return slices.DeleteFunc([]*Site{w.Main, w.peer}, func(s *Site) bool { return s == nil || s.stop == nil })
}

// Serve serves plain HTTP at a host name until Close, and returns the URL.
func (w *World) Serve(host string, h http.Handler) string {
	listener := w.network.Listen(w.network.AddHost(host).String() + ":80")
	service := &http.Server{Handler: h}
	w.services = append(w.services, service)
	w.serving.Go(func() { _ = service.Serve(listener) }) // Only Close ends it.
	return "http://" + host
}

// Called returns the admin methods that clients have called, such as "PinService/SetPin".
func (w *World) Called() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Sorted(maps.Keys(w.called))
}

// Close stops all servers and removes their files.
func (w *World) Close() (err error) {
	for _, s := range w.Running() {
		err = errors.Join(err, s.Stop())
	}
	for _, service := range w.services {
		err = errors.Join(err, service.Close())
	}
	w.serving.Wait()
	return errors.Join(err, os.RemoveAll(w.dir))
}
