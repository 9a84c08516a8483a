package tracing

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/trusttest"
)

// receiver sends one response to all exports, over HTTP and gRPC (https://opentelemetry.io/docs/specs/otlp/).
type receiver struct {
	otlp.UnimplementedTraceServiceServer
	response *otlp.ExportTraceServiceResponse
}

func (r *receiver) Export(context.Context, *otlp.ExportTraceServiceRequest) (*otlp.ExportTraceServiceResponse, error) {
	return r.response, nil
}

// startTLSReceiver starts a receiver that requires a client certificate. It returns its URL and the variables for its
// files, which have a byte order mark and CRLF.
func startTLSReceiver(t *testing.T, response *otlp.ExportTraceServiceResponse) (url string, env []string) {
	dir, ca := t.TempDir(), trusttest.New(t, "collector", nil)
	ca.Issue(dir, "collector", func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)} })
	ca.Trust(dir)
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
	if err != nil {
		t.Fatal(err)
	}
	for variable, name := range map[string]string{"CERTIFICATE": "ca.crt", "CLIENT_CERTIFICATE": "tls.crt", "CLIENT_KEY": "tls.key"} {
		path := filepath.Join(dir, name)
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, []byte("\ufeff"+strings.ReplaceAll(string(text), "\n", "\r\n")), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		env = append(env, "OTEL_EXPORTER_OTLP_"+variable+"="+path)
	}
	rpc, mux := grpc.NewServer(), http.NewServeMux()
	otlp.RegisterTraceServiceServer(rpc, &receiver{response: response})
	mux.Handle("/", rpc)
	mux.HandleFunc("POST /{$}", func(w http.ResponseWriter, _ *http.Request) {
		body, _ := proto.Marshal(response)
		w.Header().Set("Content-Type", "application/x-protobuf")
		w.Write(body)
	})
	server := httptest.NewUnstartedServer(mux)
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	server.TLS.ClientCAs.AddCert(ca.Cert)
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.URL, env
}

func TestExportOverMutualTLS(t *testing.T) {
	for _, c := range []struct {
		name     string
		partial  *otlp.ExportTracePartialSuccess
		exported uint64
	}{
		{"accepted", nil, 1},
		{"accepted with a warning", &otlp.ExportTracePartialSuccess{ErrorMessage: "an attribute was truncated"}, 1},
		{"rejected", &otlp.ExportTracePartialSuccess{ErrorMessage: "too old", RejectedSpans: 1}, 0},
	} {
		for _, protocol := range []string{protocolHTTP, protocolGRPC} {
			t.Run(c.name+" "+protocol, func(t *testing.T) {
				url, env := startTLSReceiver(t, &otlp.ExportTraceServiceResponse{PartialSuccess: c.partial})
				tr, log := open(t, url, append(env, "OTEL_EXPORTER_OTLP_PROTOCOL="+protocol)...)
				export(t, tr)
				warned := strings.Contains(log.String(), "level=WARN")
				if exported := tr.exporter.exported.Load(); exported != c.exported || warned != (c.exported == 0) {
					t.Errorf("%d spans were exported, want %d:\n%s", exported, c.exported, log)
				}
			})
		}
	}
}

func TestTheTracerUsesTheLimitedSampler(t *testing.T) {
	url, _, _ := newCollector(t)
	tr, _ := open(t, url, "OTEL_TRACES_SAMPLER=parentbased_always_off")
	ctx := trace.ContextWithRemoteSpanContext(t.Context(),
		trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled}))
	for range 100 * extraBurst {
		if _, span := tr.Tracer().Start(ctx, "request", trace.WithAttributes(attribute.String("http.request.method", "GET"))); !span.IsRecording() {
			return
		}
	}
	t.Error("all requests were sampled")
}
