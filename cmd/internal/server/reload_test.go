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
)

// TestFilesThatChangeWhileANodeStartsAreRead, as when it boots beside the agent that renders them.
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
	var log output
	r, err := open(t.Context(), c.Config, Process{Host: host, Exit: os.Exit}, nil, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	r.settings = config.NewReread(c, path, host)
	write("new")
	done := make(chan error, 1)
	go func() { done <- r.run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Errorf("run: %v\n%s", err, log.String())
		}
	})
	eventuallyTrue(t, "secret and configuration are read again", func() bool { return strings.Count(log.String(), "msg=reloaded") == 2 })
}

func TestAConfigurationThatCameThroughAPipeIsNotReadAgain(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	var log output
	r := &registry{log: slog.New(slog.NewTextHandler(&log, nil))}
	r.settings = config.Reread{Host: desk().Host, First: &config.Loaded{File: pipe}, Read: func() (*config.Loaded, error) {
		t.Error("it is read again: that waits for a writer, or finds nothing")
		return nil, errors.New("empty")
	}}
	if err := r.reloadStore(t.Context()); err != nil || !strings.Contains(log.String(), "restart the node") {
		t.Errorf("got %v and the log\n%s", err, log.String())
	}
}
