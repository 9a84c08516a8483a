package server

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cmd/config"
)

// TestAVariableThatHidesNewKeysIsSaid: the file's are not taken, and neither log nor status may send an operator on with SIGHUP.
func TestAVariableThatHidesNewKeysIsSaid(t *testing.T) {
	const file = "version: 0.1\nstorage: {s3: {bucket: b, region: r, accesskey: a, secretkey: new}}\n"
	for variable, told := range map[string]bool{
		"REGISTRY_STORAGE_S3_SECRETKEY=old": true,
		"REGISTRY_STORAGE_S3_SECRETKEY=new": false, "REGISTRY_LOG_LEVEL=info": false,
	} {
		var log output
		read := parsed(t, file, variable)
		health := newStoreHealth(func(error) string { return "was it rotated? Send SIGHUP" }, slog.New(slog.DiscardHandler))
		renew := func(context.Context, config.S3Config) (bool, error) { return false, nil }
		r := &registry{log: slog.New(slog.NewTextHandler(&log, nil)), store: &store{health: health, renew: renew}, backup: &backups{}}
		r.settings = config.Reread{Host: desk().Host, First: read, Read: func() (*config.Loaded, error) { return read, nil }}
		name, _, _ := strings.Cut(variable, "=")
		want := "$" + name + " overrides the file; a variable changes only with a restart"
		if err := r.reloadStore(t.Context()); err != nil || strings.Contains(log.String(), want) != told {
			t.Errorf("%s: %v and the log\n%s", variable, err, log.String())
		}
		r.tellFixedKeys()
		for range refusalsBelieved {
			health.hear(&health.writing, errors.New("refused"))
		}
		if got := health.problem(); strings.Contains(got, want) != strings.Contains(name, "S3") {
			t.Errorf("%s: status says %q", variable, got)
		}
	}
}
