package server

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
)

// This happens when a node boots together with the agent that renders its files.
func TestFilesThatChangeWhileANodeStartsAreRead(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	dir := socketDir(t)
	path, secret := filepath.Join(dir, "config.yml"), filepath.Join(dir, "secret")
	write := func(note string) {
		text := fmt.Sprintf("version: 0.1 # %s\nhttp: {addr: '127.0.0.1:0', debug: {addr: none}}\ncluster: {datadir: %s/data, secretfile: %s}\n", note, dir, secret)
		if err := errors.Join(os.WriteFile(path, []byte(text), 0o600), os.RemoveAll(secret), config.WriteSecret(secret)); err != nil {
			t.Fatal(err)
		}
	}
	write("old")
	host := config.ThisHost()
	c, err := config.Load(path, host)
	if err != nil {
		t.Fatal(err)
	}
	var log syncBuffer
	r, err := open(t.Context(), c.Config, Process{Host: host, Exit: testProcess().Exit}, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	r.settings.source = config.NewReread(c, path, host)
	write("new")
	done := make(chan error, 1)
	go func() { done <- r.run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Errorf("run: %v\n%s", err, log.String())
		}
	})
	waitFor(t, "secret and configuration are read again", func() bool { return strings.Count(log.String(), "msg=reloaded") == 2 })
}

func TestAConfigurationThatCameThroughAPipeIsNotReadAgain(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	var log syncBuffer
	r := &registry{log: slog.New(slog.NewTextHandler(&log, nil))}
	r.settings.source = config.Reread{Host: testProcess().Host, First: &config.Loaded{File: pipe}, Read: func() (*config.Loaded, error) {
		t.Error("it is read again: that waits for a writer, or finds nothing")
		return nil, errors.New("empty")
	}}
	if err := r.reloadStore(t.Context()); err != nil || !strings.Contains(log.String(), "restart the node") {
		t.Errorf("got %v and the log\n%s", err, log.String())
	}
}

// An environment variable overrides the keys in the file, so the log must not suggest that SIGHUP helps.
func TestVariableOverridingReloadedKeysIsReported(t *testing.T) {
	const file = "version: 0.1\nstorage: {s3: {bucket: b, region: r, accesskey: a, secretkey: new}}\n"
	for variable, reported := range map[string]bool{
		"REGISTRY_STORAGE_S3_SECRETKEY=old": true,
		"REGISTRY_STORAGE_S3_SECRETKEY=new": false, "REGISTRY_LOG_LEVEL=info": false,
	} {
		var log syncBuffer
		read := parseConfig(t, file, variable)
		r := &registry{log: slog.New(slog.NewTextHandler(&log, nil)), stores: &storage.Set{First: &storage.Store{}}}
		r.storage = &storage.Member{Stores: r.stores, Backups: &storage.Backups{}}
		r.settings.source = config.Reread{Host: testProcess().Host, First: read, Read: func() (*config.Loaded, error) { return read, nil }}
		name, _, _ := strings.Cut(variable, "=")
		want := "$" + name + " overrides the file; a variable changes only with a restart"
		if err := r.reloadStore(t.Context()); err != nil || strings.Contains(log.String(), want) != reported {
			t.Errorf("%s: %v and the log\n%s", variable, err, log.String())
		}
	}
}
