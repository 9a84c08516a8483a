package remote

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type clientFunc func(*http.Request) (*http.Response, error)

func (f clientFunc) Do(r *http.Request) (*http.Response, error) { return f(r) }

func TestACallWithANewOptionChecksTheNodesVersion(t *testing.T) {
	for name, c := range map[string]struct {
		project string
		// nodes has the version of the node that gets each request, or a failure.
		nodes             []string
		executed, ignored bool
		message           string
	}{
		"no option":     {nodes: []string{""}, executed: true},
		"new node":      {project: "p", nodes: []string{"10", "10"}, executed: true},
		"old node":      {project: "p", nodes: []string{""}, message: `does not support "project"`},
		"load balancer": {project: "p", nodes: []string{"10", ""}, executed: true, ignored: true, message: `does not support "project"`},
		"failed login":  {project: "p", nodes: []string{"401"}, message: "unauthenticated: wrong password"},
		"broken pipe":   {nodes: []string{"EPIPE", "404"}, message: "does not have ListRobots"},
	} {
		t.Run(name, func(t *testing.T) {
			var executed atomic.Bool
			handler := connect.NewUnaryHandlerSimple(adminv1connect.AccessServiceListRobotsProcedure,
				func(context.Context, *adminv1.ListRobotsRequest) (*adminv1.ListRobotsResponse, error) {
					executed.Store(true)
					return &adminv1.ListRobotsResponse{}, nil
				})
			nodes := clientFunc(func(r *http.Request) (_ *http.Response, err error) {
				w, node := httptest.NewRecorder(), c.nodes[0]
				c.nodes = c.nodes[1:]
				switch node {
				case "EPIPE":
					return nil, syscall.EPIPE
				case "404":
					http.NotFound(w, r)
				case "401":
					err = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeUnauthenticated, errors.New("wrong password")))
				default:
					w.Header().Set(versionHeader, node)
					handler.ServeHTTP(w, r)
				}
				return w.Result(), err
			})
			client := adminv1connect.NewAccessServiceClient(CheckNodeVersion(nodes), "http://node")
			_, err := client.ListRobots(t.Context(), &adminv1.ListRobotsRequest{Project: c.project, PageSize: 1})
			if (err == nil) != (c.message == "") || (err != nil && !strings.Contains(err.Error(), c.message)) {
				t.Errorf("got %v, expected %q", err, c.message)
			}
			if executed.Load() != c.executed || errors.Is(err, ErrOptionIgnored) != c.ignored {
				t.Errorf("executed: %v, error: %v", executed.Load(), err)
			}
		})
	}
}
