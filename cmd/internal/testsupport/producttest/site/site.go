package site

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/blobs/pemfile"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// timeout limits a start and a request, in simulated time.
const timeout = 10 * time.Minute

// firstStart is how long a new site takes to start. The time of its election is random, and must not shift the later steps.
const firstStart = 6 * time.Second

const configTemplate = `version: 0.1
log: {level: $level, fields: {site: $name}}
cluster: {datadir: "$dir/data", secretfile: "$dir/secret", disk: {minfree: 0, ballast: 0}}
http: {addr: "$address", host: "$url", debug: {addr: none}, drain: {delay: 0s}}
auth: {htpasswd: {path: "$dir/../htpasswd"}}
bootstrap: {admins: [$admin], keepinitial: false}
admin: {allow: [198.51.100.0/24]}
storage: {filesystem: {rootdirectory: "$dir/store"}}
cache: {minfree: 0}
trash: {keep: $keep}
gc: {schedule: never, unsafeshort: true, grace: $grace, delay: $delay}
`

// Site is a single-node registry.
type Site struct {
	// URL is the address of the registry, and CA the PEM certificate that verifies it.
	URL, CA string
	// Dir holds all files of the site, and StoreDir its layers.
	Dir, StoreDir string

	world          *World
	secretFile     string
	process        server.Process
	public, socket *http.Transport
	stop           func() error // nil unless the server runs
}

func (w *World) openSite(ctx context.Context, name string, settings map[string]string) (*Site, error) {
	dir, host := filepath.Join(w.dir, name), name+".test"
	address := w.network.AddHost(host).String() + ":443"
	s := &Site{URL: "https://" + host, Dir: dir, StoreDir: filepath.Join(dir, "store"), world: w, secretFile: filepath.Join(dir, "secret")}
	s.public, s.socket = w.transport("tcp", address), w.transport("unix", filepath.Join(dir, "data", config.SocketName))

	// With GOGC and GOMEMLIMIT, a node does not tune the garbage collector of the process.
	path := filepath.Join(dir, "config.yml")
	env := []string{"HOME=" + dir, config.PathVariable + "=" + path, "GOGC=100", "GOMEMLIMIT=off"}
	s.process = server.Process{
		Host: config.Host{Env: env, EUID: os.Geteuid(), Name: name}, Release: "simulated", Simulation: w.servers,
		Exit: func(code int) { panic(fmt.Sprintf("site %s exits with code %d", name, code)) },
	}
	for key, value := range settings {
		s.Set(key, value)
	}
	values := map[string]string{
		"name": name, "dir": dir, "address": address, "url": s.URL, "admin": Admin, "level": "error",
		"keep": TrashKeep.String(), "grace": GCGrace.String(), "delay": GCDelay.String(),
	}
	if w.cfg.Log != nil {
		values["level"] = "info"
	}
	file := os.Expand(configTemplate, func(key string) string { return values[key] })
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		return nil, err
	}
	if err := s.createSecret(); err != nil {
		return nil, err
	}
	started := time.Now().Add(firstStart)
	if err := s.Start(ctx); err != nil {
		return nil, err
	}
	time.Sleep(time.Until(started))
	return s, nil
}

// Set overrides a setting for later starts and commands, like an entry of Config.Settings.
func (s *Site) Set(key, value string) {
	prefix := config.EnvPrefix + strings.ToUpper(strings.ReplaceAll(key, ".", "_")) + "="
	env := slices.DeleteFunc(slices.Clone(s.process.Env), func(entry string) bool { return strings.HasPrefix(entry, prefix) })
	s.process.Env = append(env, prefix+strings.ReplaceAll(value, "$dir", s.Dir))
}

// MoveSecretToDataDir moves the cluster secret of a stopped site. Restore then loses it, and creates another.
func (s *Site) MoveSecretToDataDir() error {
	from := s.secretFile
	s.secretFile = filepath.Join(s.Dir, "data", "secret")
	s.Set("cluster.secretfile", s.secretFile)
	return os.Rename(from, s.secretFile)
}

// replaceLostSecret creates a new cluster secret unless the site has one.
func (s *Site) replaceLostSecret() error {
	if _, err := os.Stat(s.secretFile); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	s.secretFile = filepath.Join(s.Dir, "secret")
	s.Set("cluster.secretfile", s.secretFile)
	return s.createSecret()
}

// transport returns a transport that sends all requests to one address. It keeps idle connections, to save TLS handshakes.
func (w *World) transport(network, address string) *http.Transport {
	t := outbound.Transport(func(ctx context.Context, _, _ string) (net.Conn, error) { return w.network.Dial(ctx, network, address) })
	t.IdleConnTimeout, t.DisableCompression = 0, true
	return t
}

// createSecret writes the cluster secret, and makes the clients trust the CA that is derived from it.
func (s *Site) createSecret() error {
	secret := trust.GenerateSecret()
	keys, err := trust.New([]string{secret}, "public", time.Now)
	if err != nil {
		return err
	}
	s.CA = string(keys.PublicCA())
	roots := x509.NewCertPool()
	if err := pemfile.AddTo(roots, keys.PublicCA()); err != nil {
		return err
	}
	s.public.TLSClientConfig = &tls.Config{RootCAs: roots, CurvePreferences: []tls.CurveID{tls.X25519}}
	return os.WriteFile(s.secretFile, []byte(secret+"\n"), 0o600)
}

// Start starts the server unless it runs, and waits until it is ready. The server runs until Stop.
func (s *Site) Start(ctx context.Context) error {
	if s.stop != nil {
		return nil
	}
	loaded, err := config.Load("", s.process.Host)
	if err != nil {
		return err
	}
	ready, stopped := make(chan struct{}), make(chan error, 1)
	options := server.Options{
		Config: loaded, Process: s.process, Log: cmp.Or(s.world.cfg.Log, io.Discard), OnReady: func(string) { close(ready) },
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer cancel()
		stopped <- server.Serve(ctx, options)
	}()
	s.stop = func() error {
		cancel()
		return <-stopped
	}
	select {
	case <-ready:
		return nil
	case <-ctx.Done():
	case <-time.After(timeout):
	}
	return errors.Join(fmt.Errorf("%s did not become ready", s.URL), s.Stop())
}

// Stop shuts the server down if it runs.
func (s *Site) Stop() error {
	if s.stop == nil {
		return nil
	}
	s.public.CloseIdleConnections()
	s.socket.CloseIdleConnections()
	err := s.stop()
	s.stop = nil
	return err
}

// Restart stops and starts the server.
func (s *Site) Restart(ctx context.Context) error {
	if err := s.Stop(); err != nil {
		return err
	}
	return s.Start(ctx)
}

// Backup saves a snapshot to the backup location and returns its name. It needs the setting backup.enabled.
func (s *Site) Backup(ctx context.Context) (name string, err error) {
	progress, err := API(s.Operator(), adminv1connect.NewSnapshotServiceClient).SaveSnapshot(ctx, &adminv1.SaveSnapshotRequest{})
	if err != nil {
		return "", err
	}
	for progress.Receive() {
		name = progress.Msg().GetSnapshot().GetName()
	}
	return name, errors.Join(progress.Err(), progress.Close())
}

// Restore stops the server, removes its data directory, runs `pontoon snapshot restore` and starts the server. An empty name
// selects the latest backup of the running cluster. The new cluster is paused, and does not own the store.
func (s *Site) Restore(ctx context.Context, name string, flags ...string) error {
	if name == "" { // After an earlier restore, the location has the backups of several clusters.
		status, err := API(s.Operator(), adminv1connect.NewStatusServiceClient).GetStatus(ctx, &adminv1.GetStatusRequest{})
		if err != nil {
			return err
		}
		name, flags = "latest", append([]string{"--cluster", status.GetCluster().GetId()}, flags...)
	}
	if err := s.Stop(); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(s.Dir, "data")); err != nil {
		return err
	}
	if err := s.replaceLostSecret(); err != nil {
		return err
	}
	args := append([]string{"snapshot", "restore", name}, flags...)
	if _, err := s.Operator().Command(ctx, args...); err != nil {
		return err
	}
	return s.Start(ctx)
}
