package e2e

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracev1 "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var otelcol = flag.String("otelcol", "", "path of the program chaos/otelcol, which then receives the traces")

// clientSpan is the parent span in the requests' traceparent headers.
const clientSpan = "00f067aa0ba902b7"

//test:traces
func TestOneTraceFollowsARequestAcrossNodes(t *testing.T) {
	t.Parallel()
	receiver, secrets := startTraceReceiver(t), newLeakDetector(t)
	c := harness.NewAuthCluster(t, harness.NewBucket(t), harness.Options{
		NoBalancer: true, DrainDelay: "0s",
		Env: []string{"OTEL_BSP_SCHEDULE_DELAY=50", "OTEL_EXPORTER_OTLP_ENDPOINT=http://" + receiver.httpAddr,
			"OTEL_EXPORTER_OTLP_HEADERS=api-key=" + secrets.canary("key of the collector"), "REGISTRY_STORAGE_REDIRECT_DISABLE=false"},
		BeforeStart: func(c *harness.Cluster) {
			c.Nodes[1].Env = append(c.Nodes[1].Env, "OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://"+receiver.grpcAddr)
		},
	}, "ann")
	c.MustApplyRules(harness.TeamRules)
	ann := harness.User("ann")
	secrets.addSecret("password", ann.Password)

	for _, n := range c.Nodes {
		bearer := harness.NewClient(n.URL()).Bearer(t, ann, harness.TeamRepo)
		secrets.addSecret("token of "+n.Name, bearer)
		client := harness.NewClient(n.URL()).WithAuth(bearer)
		client.HTTP.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		image := client.PushTiny(t, harness.TeamRepo, n.Name)

		// The request is repeated if the leader changes meanwhile.
		harness.Eventually(t, time.Minute, "the trace of a manifest PUT to "+n.Name, func() error {
			leader, _ := c.Roles()
			id, _ := sendTraced(t, client, http.StatusCreated, http.MethodPut, image.TagPath(), harness.MediaManifest, image.Manifest)
			root := "PUT /v2/{name}/manifests/{reference}@" + n.Name
			propose := root + " > metadata.propose@" + n.Name
			commit := propose + " > raft.forward@" + n.Name + " > raft.commit@" + leader.Name
			if n == leader {
				commit = propose + " > raft.commit@" + n.Name
			}
			if err := receiver.waitFor(id, root+" > authorize@"+n.Name, commit, propose+" > raft.apply@"+n.Name); err != nil {
				return err
			}
			return n.WaitForLog(t.Context(), 0, `"trace_id":"`+id+`"`, 10*time.Second)
		})

		layer := harness.RandomBytes(n.Name, 4096)
		location, err := client.OpenUpload(t.Context(), harness.TeamRepo)
		harness.Must(t, err)
		_, upload, _ := strings.Cut(location, "/blobs/uploads/")
		secrets.addSecret("upload ID of "+n.Name, upload)
		location = harness.WithQuery(location, "digest="+harness.DigestOf(layer)+"&note="+url.QueryEscape(secrets.canary("query")))
		id, _ := sendTraced(t, client, http.StatusCreated, http.MethodPut, location, "application/octet-stream", layer)
		root := "PUT /v2/{name}/blobs/uploads/{id}@" + n.Name
		harness.Must(t, receiver.waitFor(id, root+" > store.write@"+n.Name, root+" > store.finish@"+n.Name))

		id, res := sendTraced(t, client, http.StatusTemporaryRedirect, http.MethodGet, "/v2/"+harness.TeamRepo+"/blobs/"+harness.DigestOf(layer), "", nil)
		_, signature, _ := strings.Cut(res.Header.Get("Location"), "X-Amz-Signature=")
		secrets.addSecret("presigned URL of "+n.Name, signature)
		root = "GET /v2/{name}/blobs/{digest}@" + n.Name
		harness.Must(t, receiver.waitFor(id, root+" > metadata.read@"+n.Name, root+" > store.presign@"+n.Name))

		wrong := harness.Account{Name: secrets.canary("password as the user name"), Password: secrets.canary("wrong password")}
		id, _ = sendTraced(t, harness.NewClient(n.URL()).WithAuth(wrong.BasicAuth()), http.StatusUnauthorized, http.MethodGet, "/v2/", "", nil)
		harness.Must(t, receiver.waitFor(id, "GET /v2/@"+n.Name+" > authorize@"+n.Name))
		if exported, err := n.Metric("pontoon_trace_spans_exported_total"); err != nil || exported == 0 {
			t.Errorf("%s reports %v exported spans: %v", n.Name, exported, err)
		}
	}
	secrets.addFiles("spans", receiver.file)
	secrets.expectOutput("spans", harness.TeamRepo)
	secrets.search()
}

// sendTraced sends a request as part of a new trace, and returns the trace's ID.
func sendTraced(t *testing.T, client *harness.Client, status int, method, path, contentType string, body []byte) (string, harness.Response) {
	t.Helper()
	var random [16]byte
	rand.Read(random[:])
	id := hex.EncodeToString(random[:])
	res, err := client.Expect(t.Context(), status, method, path, http.Header{"Traceparent": {"00-" + id + "-" + clientSpan + "-01"}, "Content-Type": {contentType}}, body)
	harness.Must(t, err)
	return id, res
}

// traceReceiver appends OTLP export requests to a file, where they merge into one message. It implements the success case
// of https://opentelemetry.io/docs/specs/otlp/, unless -otelcol selects the Collector's receiver.
type traceReceiver struct {
	otlp.UnimplementedTraceServiceServer
	httpAddr, grpcAddr, file string
	out                      *os.File
}

func startTraceReceiver(t *testing.T) *traceReceiver {
	r := &traceReceiver{file: filepath.Join(t.TempDir(), "spans")}
	if *otelcol != "" {
		r.httpAddr, r.grpcAddr = harness.FreeAddr(t), harness.FreeAddr(t)
		p := harness.StartProcess(t, harness.LogDir(t), "otelcol", nil, *otelcol, r.httpAddr, r.grpcAddr, r.file)
		harness.Eventually(t, time.Minute, "the Collector's receiver", func() error {
			if log := harness.Tail(p.Log.Name(), 10); !strings.Contains(log, "listening") {
				return fmt.Errorf("its log is %q", log)
			}
			return nil
		})
		return r
	}
	var err error
	r.out, err = os.OpenFile(r.file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	harness.Must(t, err)
	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/traces", func(w http.ResponseWriter, req *http.Request) {
		if body, err := io.ReadAll(req.Body); err == nil {
			r.out.Write(body)
		}
		w.Header().Set("Content-Type", "application/x-protobuf")
	})
	httpServer, grpcServer := httptest.NewServer(mux), grpc.NewServer()
	otlp.RegisterTraceServiceServer(grpcServer, r)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	go grpcServer.Serve(listener)
	t.Cleanup(func() { httpServer.Close(); grpcServer.GracefulStop(); r.out.Close() })
	r.httpAddr, r.grpcAddr = httpServer.Listener.Addr().String(), listener.Addr().String()
	return r
}

func (r *traceReceiver) Export(_ context.Context, req *otlp.ExportTraceServiceRequest) (*otlp.ExportTraceServiceResponse, error) {
	body, err := proto.Marshal(req)
	if err == nil {
		_, err = r.out.Write(body)
	}
	return &otlp.ExportTraceServiceResponse{}, err
}

// waitFor waits until a trace has the given paths.
func (r *traceReceiver) waitFor(traceID string, want ...string) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(20 * time.Second); ; <-tick.C {
		paths, err := r.paths(traceID)
		if !slices.ContainsFunc(want, func(path string) bool { return !slices.Contains(paths, path) }) {
			return nil
		}
		if time.Now().After(end) {
			return errors.Join(err, fmt.Errorf("want the spans\n%s\ngot\n%s", strings.Join(want, "\n"), strings.Join(paths, "\n")))
		}
	}
}

// paths returns a path such as "parent@node1 > child@node2" for each span of a trace that descends from clientSpan.
func (r *traceReceiver) paths(traceID string) (paths []string, err error) {
	var data tracev1.TracesData
	encoded, err := os.ReadFile(r.file)
	if err == nil {
		err = proto.Unmarshal(encoded, &data) // fails while a request is being appended
	}
	type child struct{ id, label string }
	children := map[string][]child{}
	for _, resource := range data.GetResourceSpans() {
		var node string
		for _, a := range resource.GetResource().GetAttributes() {
			if a.GetKey() == "service.instance.id" {
				node = a.GetValue().GetStringValue()
			}
		}
		for _, scope := range resource.GetScopeSpans() {
			for _, span := range scope.GetSpans() {
				if parent := hex.EncodeToString(span.GetParentSpanId()); hex.EncodeToString(span.GetTraceId()) == traceID {
					children[parent] = append(children[parent], child{hex.EncodeToString(span.GetSpanId()), span.GetName() + "@" + node})
				}
			}
		}
	}
	var walk func(parent, prefix string)
	walk = func(parent, prefix string) {
		for _, c := range children[parent] {
			paths = append(paths, prefix+c.label)
			walk(c.id, prefix+c.label+" > ")
		}
	}
	walk(clientSpan, "")
	return paths, err
}
