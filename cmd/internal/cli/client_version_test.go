package cli

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cmd/config"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// serveAsOldNode forwards calls from one socket to another. Like release 18b9dbf, the result accepts requests with new fields and
// does not send the version header. It has no ObjectService.
func serveAsOldNode(t *testing.T, socket, node string) {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", "socket"
			r.Out.URL.Path = strings.Replace(r.Out.URL.Path, "ObjectService", "UnknownService", 1)
		},
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", node)
		}},
		ModifyResponse: func(res *http.Response) error {
			res.Header.Del(admin.VersionHeader)
			return nil
		},
	}}}
	server.Start()
	t.Cleanup(server.Close)
}

func TestNewOptionsAreNotWrittenThroughAnOldNode(t *testing.T) {
	s := newTestHost(t)
	s.serve("data")
	node, old := filepath.Join(s.path("data"), config.SocketName), s.path("old.sock")
	serveAsOldNode(t, old, node)
	pontoon := func(socket, command string) (string, error) {
		var out, errs syncBuffer
		err := run(t.Context(), append(strings.Fields(command), "--socket", socket), stdio{strings.NewReader(""), &out, &errs})
		return out.String(), err
	}
	if _, err := pontoon(old, "export"); err == nil || !strings.Contains(err.Error(), "release does not have ListObjects: upgrade") {
		t.Errorf("a method that the node lacks: got %v, expected the advice to upgrade", err)
	}
	for _, c := range []struct{ apply, show, before, option string }{
		{"access apply", "access show", `protect: [{name: p, repositories: "a/**", tags: "*", move: nobody`, "except_tags: [latest]"},
		{"verdict policy apply", "verdict policy show", `gates: [{name: g, repositories: "a/**", severity: high`, "unscanned: deny"},
		{"retention set", "retention show", `rules: [{name: r, repositories: "a/**", tags: "*", keep: always`, "delete_replaced: now"},
	} {
		t.Run(c.apply, func(t *testing.T) {
			apply := func(socket, text string) error {
				if err := os.WriteFile(s.path("rules.yml"), []byte(text+"}]\n"), 0o600); err != nil {
					t.Fatal(err)
				}
				_, err := pontoon(socket, c.apply+" --yes "+s.path("rules.yml"))
				return err
			}
			key, _, _ := strings.Cut(c.option, ":")
			if err := apply(old, c.before); err != nil {
				t.Fatalf("without the option: %v", err)
			}
			if err := apply(old, c.before+", "+c.option); err == nil || !strings.Contains(err.Error(), `does not support "`+key) {
				t.Errorf("old node: got %v, expected an error that names %s", err, key)
			}
			if shown, err := pontoon(node, c.show); err != nil || strings.Contains(shown, key) {
				t.Errorf("the option was stored: %v\n%s", err, shown)
			}
			if err := apply(node, c.before+", "+c.option); err != nil {
				t.Errorf("new node: %v", err)
			}
		})
	}
}

func TestExpiredExemptionsAreOmittedForAnOldNode(t *testing.T) {
	detail, err := connect.NewErrorDetail(&adminv1.ObjectProblems{Problems: []*adminv1.ObjectProblem{{Index: new(int32(1)), Field: "until"}}})
	if err != nil {
		t.Fatal(err)
	}
	apply := connect.NewUnaryHandlerSimple("/", func(_ context.Context, req *adminv1.ApplyObjectsRequest) (*adminv1.ApplyObjectsResponse, error) {
		if len(req.GetObjects())+len(req.GetDeletions()) == 1 {
			return &adminv1.ApplyObjectsResponse{}, nil
		}
		rejection := connect.NewError(connect.CodeInvalidArgument, errors.New("expired"))
		rejection.AddDetail(detail)
		return nil, rejection
	})
	socket := newTestHost(t).path("old.sock")
	listener, err := new(net.ListenConfig).Listen(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(admin.VersionHeader, "11")
		apply.ServeHTTP(w, r)
	})}}
	server.Start()
	defer server.Close()
	input := strings.NewReader("exemptions: [{name: xz, id: CVE-1, reason: r, until: 2000-01-01}]\nprojects: [{name: web}]\n")
	var out syncBuffer
	err = run(t.Context(), []string{"apply", "-f", "-", "--yes", "--socket", socket}, stdio{input, &out, &out})
	if err != nil || !strings.Contains(out.String(), "expired exemptions are ignored") {
		t.Errorf("got %v: %s", err, out.String())
	}
}
