package config

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEmptySecretFileErrorSuggestsRemedy(t *testing.T) {
	c := Config{}
	c.Cluster.DataDir = t.TempDir()
	path := filepath.Join(c.Cluster.DataDir, generatedSecretFile)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for file, remedy := range map[string]string{"": "delete the file, and the next start creates a new secret", path: "copy the file from another node"} {
		c.Cluster.SecretFile = file
		if _, err := c.Secrets(slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), remedy) {
			t.Errorf("secretfile %q: got %v", file, err)
		}
	}
}

func TestAByteOrderMarkStaysInTheSecretWithAWarning(t *testing.T) {
	c := Config{}
	c.Cluster.SecretFile = filepath.Join(t.TempDir(), "secret")
	for _, mark := range []string{"", "\ufeff", "\xff\xfe"} {
		secret, log := mark+strings.Repeat("s", 20), &strings.Builder{}
		if err := os.WriteFile(c.Cluster.SecretFile, []byte(secret+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := c.Secrets(slog.New(slog.NewTextHandler(log, nil)))
		if err != nil || got[0] != secret || strings.Contains(log.String(), "byte order mark") != (mark != "") || !strings.Contains(log.String(), "has only") {
			t.Errorf("%q: got %q, %v, and the log %s", mark, got, err, log)
		}
	}
}

func TestMissingSecretFileErrorFirstSuggestsACopy(t *testing.T) {
	c := Config{}
	c.Cluster.SecretFile = filepath.Join(t.TempDir(), "secret")
	_, err := c.Secrets(slog.New(slog.DiscardHandler))
	if err == nil || !strings.Contains(err.Error(), "does not exist: copy it from another node") {
		t.Errorf("got %v", err)
	}
}
