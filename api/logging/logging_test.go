package logging

import (
	"bytes"
	"encoding/json"
	"strings"
	"sync"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

func TestLoggerConfig(t *testing.T) {
	var out strings.Builder
	log, err := New(&out, Config{Level: "warn", Formatter: "logstash", Fields: map[string]string{"service": "registry"}})
	if err != nil {
		t.Fatal(err)
	}
	log.Info("no")
	log.Warn("yes", "password", "s3cr3t", "Authorization", "Basic s3cr3t", "key", "e/u/a")
	var line map[string]any
	if err := json.Unmarshal([]byte(out.String()), &line); err != nil {
		t.Fatal(err)
	}
	if line["service"] != "registry" || line["key"] != "e/u/a" || strings.Contains(out.String(), "s3cr3t") {
		t.Error(out.String())
	}
	for _, c := range []Config{{Level: "loud"}, {Formatter: "xml"}} {
		if _, err := New(&out, c); err == nil || !strings.Contains(err.Error(), "expected") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
