package server

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/blobs/testport"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
)

// standbySite is the folder of a standby node, with its secret and stores.
type standbySite struct {
	*testing.T
	dir string
}

func newStandbySite(t *testing.T) standbySite {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	s := standbySite{t, socketDir(t)}
	s.check(config.WriteSecret(filepath.Join(s.dir, "secret")))
	return s
}

func (s standbySite) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// registry returns the node without components. DIR in the settings stands for the folder.
func (s standbySite) registry(settings string, env ...string) *registry {
	body := `version: 0.1
standby: {enabled: true}
http: {addr: '127.0.0.1:0', debug: {addr: none}, drain: {delay: 0s}, tls: {names: [localhost]}}
cluster: {datadir: DIR/data, secretfile: DIR/secret}
storage: {filesystem: {rootdirectory: DIR/first, shared: true}}
replica: {filesystem: {rootdirectory: DIR/second, shared: true}}
` + settings
	c := parseConfig(s.T, strings.ReplaceAll(body, "DIR", s.dir), env...)
	r := newRegistry(c.Config, testProcess(), slog.New(slog.DiscardHandler))
	r.settings.source.First = c
	return r
}

// mark makes a store the primary store or the replica of a cluster.
func (s standbySite) mark(c config.StorageConfig, role string) {
	log := slog.New(slog.DiscardHandler)
	store, err := storage.OpenDirectoryArchive(s.Context(), c.Filesystem.RootDirectory)
	s.check(err)
	switch kind, id, _ := strings.Cut(role, " of "); kind {
	case "primary":
		err = owner.MarkIn(store.Objects, log).Claim(s.Context(), id, "e1")
	case "replica":
		_, err = replica.Marker{Owner: owner.Ownership{Cluster: id}, ID: "1"}.Write(s.Context(), store.Objects, "")
	}
	s.check(errors.Join(err, store.Close()))
}

func TestAStandbyHasTheLoginsChecksAndMetricsOfAMember(t *testing.T) {
	s := newStandbySite(t)
	withCA := httptest.NewTLSServer(nil)
	withCA.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: withCA.Certificate().Raw})
	s.check(os.WriteFile(filepath.Join(s.dir, "ca"), ca, 0o600))
	r := s.registry("auth: {oidc: [{name: hosts, clientca: DIR/ca}]}\nanomaly: {enabled: true}\n")
	s.check(r.build(t.Context(), onStandby))
	if r.listener.config.TLS.LoginCAs == nil || r.listener.config.Mounts[auth.LoginPath] == nil {
		t.Error("the standby lacks client certificates or the login endpoint")
	}
	secret, before := filepath.Join(s.dir, "secret"), r.secrets.trust.SecretIDs()
	s.check(errors.Join(os.Remove(secret), config.WriteSecret(secret)))
	done := make(chan error, 1)
	go func() { done <- r.run(t.Context()) }()
	t.Cleanup(func() { s.check(<-done) })
	waitFor(t, "the secret is reloaded", func() bool { return !slices.Equal(before, r.secrets.trust.SecretIDs()) })
	for _, name := range []string{"store", "standby", "certificate", "files", "issuers"} {
		if !slices.ContainsFunc(r.listener.health.Report(t.Context()).Checks, func(c api.Result) bool { return c.Name == name }) {
			t.Errorf("the check %s is missing", name)
		}
	}

	scrape := httptest.NewRecorder()
	waitFor(t, "the unmounted replica is a problem of a job", func() bool {
		scrape = httptest.NewRecorder()
		r.metrics.Handler().ServeHTTP(scrape, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		return strings.Contains(scrape.Body.String(), `pontoon_job_problems{member="laptop",name="standby"} 1`)
	})
	for _, name := range []string{"pontoon_logins_failed_in_a_row", "pontoon_standby_problems 2"} {
		if !strings.Contains(scrape.Body.String(), name) {
			t.Errorf("the metrics lack %s: %q", name, r.standbyStatus(t.Context()).Problems)
		}
	}
	var status doctor.StandbyStatus
	body, err := json.Marshal(r.standbyStatus(t.Context()))
	s.check(errors.Join(err, json.Unmarshal(body, &status)))
	if !strings.Contains(fmt.Sprint(status.Jobs), "mount the replica") || !strings.Contains(fmt.Sprint(status.Notices), "anomaly") {
		t.Errorf("got the status %s", body)
	}
}

func TestAnEmptiedNodeJoinsItsClusterDespiteStandbyEnabled(t *testing.T) {
	for name, c := range map[string]struct {
		storage, replica  string
		memberRuns, joins bool
	}{
		"after a swap":                    {"replica of c1", "primary of c1", true, true},
		"with the new store as storage":   {"primary of c1", "replica of c1", true, true},
		"a standby that knows both":       {"replica of c1", "primary of c1", false, false},
		"a standby with a wrong join":     {"replica of c1", "empty", true, false},
		"a failback beside the old nodes": {"replica of c2", "primary of c1", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStandbySite(t)
			member := testport.Borrow(t)
			if c.memberRuns {
				listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", member)
				s.check(err)
				defer listener.Close()
			}
			r := s.registry("", "REGISTRY_CLUSTER_JOIN="+member, "REGISTRY_CLUSTER_EXPECT=3")
			s.mark(r.cfg.Storage, c.storage)
			s.mark(r.cfg.Replica.Storage, c.replica)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			r.addNodeJob(untilShutdown, "stop", func(context.Context) error { stop(); return nil })
			joined := false
			s.check(serveStandby(ctx, r, func(*handover) error { joined = true; return nil }))
			if joined != c.joins {
				t.Errorf("joined: %v", joined)
			}
		})
	}
}

func TestAStandbyReadsARotatedBackupKeyWithoutARestart(t *testing.T) {
	s := standbySite{t, t.TempDir()}
	_, offline, err := crypt.GenerateIdentity()
	s.check(err)
	newKey := func(name string) config.BackupEncryptionConfig {
		c := config.BackupEncryptionConfig{IdentityFile: filepath.Join(s.dir, name), Recipients: []string{offline}}
		key, _, err := crypt.GenerateIdentity()
		s.check(errors.Join(err, os.WriteFile(c.IdentityFile, []byte(key), 0o600)))
		return c
	}
	archive, rotated := &decryptingArchive{Archive: mem.New(0).Archive(), config: newKey("old")}, newKey("new")
	keys, err := rotated.Keys()
	s.check(errors.Join(err, archive.readKeys(), keys.Archive(archive.Archive).Put(t.Context(), "a-b/log", []byte("entry"))))
	if _, err := archive.Get(t.Context(), "a-b/log"); !errors.Is(err, crypt.ErrNoKey) || !strings.Contains(err.Error(), "offline key") {
		t.Errorf("got %v", err)
	}
	s.check(os.Rename(rotated.IdentityFile, archive.config.IdentityFile))
	if body, err := archive.Get(t.Context(), "a-b/log"); string(body) != "entry" {
		t.Errorf("got %q: %v", body, err)
	}
}
