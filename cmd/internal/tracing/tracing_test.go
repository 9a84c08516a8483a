package tracing

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestVariablesSelectTheCollector(t *testing.T) {
	const endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT="
	for _, c := range []struct{ env, want string }{
		{"", "off"},
		{"OTEL_TRACES_EXPORTER=otlp|OTEL_EXPORTER_OTLP_PROTOCOL=grpc|OTEL_SERVICE_NAME=a", "off"},
		{endpoint + " \n", "off"},
		{endpoint + "http://c:1|OTEL_SDK_DISABLED=TRUE", "off"},
		{endpoint + "http://c:1|OTEL_TRACES_EXPORTER=None", "off"},
		{endpoint + "http://c:1\r\n|OTEL_SDK_DISABLED=false|OTEL_TRACES_EXPORTER=console, otlp", "http/protobuf http://c:1/v1/traces"},
		{endpoint + "HTTPS://c/otlp/", "http/protobuf https://c/otlp/v1/traces"},
		{endpoint + "http://c:1|OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://d:2/spans", "http/protobuf http://d:2/spans"},
		{endpoint + "http://c:1|OTEL_EXPORTER_OTLP_PROTOCOL=http/json|OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=grpc", "grpc http://c:1"},
		{endpoint + "http://c:1|OTEL_EXPORTER_OTLP_PROTOCOL=http/json", "expected http/protobuf or grpc"},
		{endpoint + "http://c|OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "grpc http://c:80"},
		{endpoint + "http://c|OTEL_EXPORTER_OTLP_CERTIFICATE=ca.crt", "must begin with https://"},
		{endpoint + "https://c|OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE=missing.crt", "OTLP_TRACES_CERTIFICATE: open missing.crt"},
		{endpoint + "https://c|OTEL_EXPORTER_OTLP_CERTIFICATE=" + os.DevNull, "has no certificate in PEM"},
		{endpoint + "https://c|OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE=tls.crt", "OTLP_CLIENT_KEY: set both or neither"},
		{endpoint + "https://c|OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE=a|OTEL_EXPORTER_OTLP_CLIENT_KEY=b", "OTLP_CLIENT_KEY: open a"},
		{endpoint + "http://c:1|OTEL_TRACES_EXPORTER=zipkin", "expected otlp or none"},
		{endpoint + "http://c:1|OTEL_BSP_MAX_QUEUE_SIZE=-1", "OTEL_BSP_MAX_QUEUE_SIZE: expected a number"},
		{endpoint + "collector:4317", "begins with http://"},
		{endpoint + "http://:4318", "begins with http://"},
		{endpoint + "http://ann:SECRET%@c", "begins with http://"},
		{endpoint + "http://ann:SECRET@c", "OTEL_EXPORTER_OTLP_HEADERS"},
		{endpoint + "http://c?key=SECRET", "OTEL_EXPORTER_OTLP_HEADERS"},
	} {
		env := map[string]string{}
		for pair := range strings.SplitSeq(c.env, "|") {
			name, value, _ := strings.Cut(pair, "=")
			env[name] = value
		}
		got := "off"
		if to, err := targetFromEnv(func(name string) string { return env[name] }); err != nil {
			got = err.Error()
		} else if to != nil {
			got = to.protocol + " " + to.url.String()
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, "SECRET") {
			t.Errorf("%q: got %q, want %q", c.env, got, c.want)
		}
	}
}

func TestNothingIsInstalledWithoutAnEndpoint(t *testing.T) {
	off, err := Open(t.Context(), Config{Getenv: func(string) string { return "" }})
	if err != nil {
		t.Fatal(err)
	}
	defer off.Close()
	if store := mem.New(1 << 20); off.Tracer() != nil || off.Store(store) != store || off.Ledger(nil) != nil {
		t.Error("tracing is on")
	}
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// open starts tracing with an endpoint and further variables, and returns its log.
func open(t *testing.T, endpoint string, env ...string) (*Tracing, *syncBuffer) {
	t.Helper()
	for _, pair := range append(env, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT="+endpoint) {
		name, value, _ := strings.Cut(pair, "=")
		t.Setenv(name, value)
	}
	var log syncBuffer
	tr, err := Open(t.Context(), Config{Getenv: os.Getenv, Node: "node1", Release: "v1", Log: slog.New(slog.NewTextHandler(&log, nil))})
	if tr == nil {
		t.Fatalf("tracing is off: %v", err)
	}
	t.Cleanup(tr.Close)
	return tr, &log
}

// newCollector starts an OTLP/HTTP endpoint that saves the requests and responds with the current status.
func newCollector(t *testing.T) (url string, received *syncBuffer, status *atomic.Int32) {
	received, status = &syncBuffer{}, &atomic.Int32{}
	status.Store(http.StatusOK)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(received, r.Header.Get("Api-Key"))
		io.Copy(received, r.Body)
		w.WriteHeader(int(status.Load()))
	}))
	t.Cleanup(server.Close)
	return server.URL, received, status
}

// export records a span and waits for its export.
func export(t *testing.T, tr *Tracing) {
	t.Helper()
	_, span := tr.Tracer().Start(t.Context(), "request")
	span.End()
	if err := tr.provider.ForceFlush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func TestStandardVariablesApply(t *testing.T) {
	url, received, _ := newCollector(t)
	tr, log := open(t, url, "OTEL_SERVICE_NAME=my-registry", "OTEL_RESOURCE_ATTRIBUTES=site=east,broken",
		"OTEL_EXPORTER_OTLP_HEADERS=api-key=my-key,Authorization: SECRET,other=SECRET%")
	export(t, tr)
	for _, want := range []string{"my-key", "my-registry", "east", "node1"} {
		if !strings.Contains(received.String(), want) {
			t.Errorf("the export lacks %q: %q", want, received)
		}
	}
	if text := log.String(); !strings.Contains(text, "parse headers") || strings.Contains(text, "SECRET") {
		t.Errorf("want a warning about the invalid headers, without their values:\n%s", text)
	}

	tr, _ = open(t, url, "OTEL_TRACES_SAMPLER=parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG=0")
	if export(t, tr); tr.exporter.ended.Load() != 0 {
		t.Error("a span was sampled at the ratio 0")
	}
}

func TestAnOutageIsLoggedOnce(t *testing.T) {
	url, _, status := newCollector(t)
	tr, log := open(t, url)
	for _, code := range []int32{http.StatusUnauthorized, http.StatusUnauthorized, http.StatusOK, http.StatusOK} {
		status.Store(code)
		export(t, tr)
	}
	if text := log.String(); strings.Count(text, "cannot be exported") != 1 || strings.Count(text, "exported again") != 1 {
		t.Errorf("want one line for the outage and one for the recovery:\n%s", text)
	}
	if ended, exported := tr.exporter.ended.Load(), tr.exporter.exported.Load(); ended != 4 || exported != 2 {
		t.Errorf("%d spans ended and %d exported, want 4 and 2", ended, exported)
	}
}

// The collector never responds and exports time out after an hour, so any wait for the collector hangs the test.
func TestAHungCollectorBlocksNeitherSpansNorClose(t *testing.T) {
	for _, protocol := range []string{protocolHTTP, protocolGRPC} {
		t.Run(protocol, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			tr, _ := open(t, "http://"+listener.Addr().String(), "OTEL_EXPORTER_OTLP_PROTOCOL="+protocol,
				"OTEL_EXPORTER_OTLP_TIMEOUT=3600000", "OTEL_BSP_EXPORT_TIMEOUT=3600000")
			for range 10_000 { // five times the size of the queue
				_, span := tr.Tracer().Start(t.Context(), "request")
				span.End()
			}
			conn, err := listener.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			tr.Close()
			io.Copy(io.Discard, conn) // returns once the exporter has closed the connection
			if ended, exported := tr.exporter.ended.Load(), tr.exporter.exported.Load(); ended != 10_000 || exported != 0 {
				t.Errorf("%d spans ended and %d exported", ended, exported)
			}
		})
	}
}

// quotingStore quotes a presigned URL in its errors, as HTTP clients do.
type quotingStore struct{ blobs.Store }

const presigned = "https://bucket/SECRET?sig=SECRET"

func (quotingStore) Open(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return nil, fmt.Errorf("get %s: %w", presigned, blobs.ErrUnavailable)
}

func (quotingStore) Writer(context.Context, blobs.Attempt) (blobs.Writer, error) {
	return nil, fmt.Errorf("put %s: EOF", presigned)
}

func (quotingStore) Presign(context.Context, string, time.Duration) (string, error) {
	return presigned, nil
}

func TestStoreSpansOmitKeysURLsAndErrorMessages(t *testing.T) {
	url, received, _ := newCollector(t)
	tr, _ := open(t, url)
	store := tr.Store(quotingStore{mem.New(1 << 20)})
	store.Stat(t.Context(), "outside a request")
	ctx, _ := tr.Tracer().Start(t.Context(), "request")
	store.Open(ctx, "SECRET", 0, 1)
	store.Writer(ctx, blobs.Attempt{Name: blobs.Name{Upload: "SECRET"}})
	store.Presign(ctx, "SECRET", time.Minute)
	export(t, tr)
	text := received.String()
	for _, want := range []string{"store.open", "store unavailable", "store.write", "_OTHER", "store.presign"} {
		if !strings.Contains(text, want) {
			t.Errorf("the export lacks %q: %q", want, text)
		}
	}
	if strings.Contains(text, "SECRET") || strings.Contains(text, "store.stat") {
		t.Errorf("the export has a secret, or a span without a request: %q", text)
	}
}
