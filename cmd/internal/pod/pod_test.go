package pod

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// statusOf builds a status from one letter for each pod: v is a voter, n a non-voter, d a voter that is down, and c a voter
// without contact with the leader.
func statusOf(pods string, self int, tolerance int32) *adminv1.GetStatusResponse {
	s := &adminv1.GetStatusResponse{
		Node:    &adminv1.NodeStatus{Id: fmt.Sprint(self), Name: fmt.Sprint("p-", self)},
		Cluster: &adminv1.ClusterStatus{FailureTolerance: tolerance},
	}
	for i, is := range pods {
		m := &adminv1.Member{Id: fmt.Sprint(i), Name: fmt.Sprint("p-", i), Voter: is != 'n', Reachable: is != 'd', LastContact: durationpb.New(0)}
		if is == 'c' {
			m.LastContact = durationpb.New(time.Minute)
		}
		s.Members = append(s.Members, m)
	}
	return s
}

func TestDecidePreStopAction(t *testing.T) {
	for name, c := range map[string]struct {
		replicas int
		status   *adminv1.GetStatusResponse
		want     step
	}{
		"all are well":               {3, statusOf("vvv", 2, 1), step{action: stop}},
		"a peer is down":             {3, statusOf("dvv", 2, 0), step{action: hold}},
		"and so is the API":          {unknownReplicas, statusOf("dvv", 2, 0), step{action: hold}},
		"no vote to lose":            {4, statusOf("dvvn", 3, 0), step{action: stop}},
		"it is the one that is ill":  {3, statusOf("vvc", 2, 0), step{action: stop, uncertain: true}},
		"no quorum to keep":          {3, statusOf("ddv", 2, -1), step{action: stop, uncertain: true}},
		"no node":                    {3, nil, step{action: stop, uncertain: true}},
		"all stop":                   {0, statusOf("ddvvv", 4, 0), step{action: stop}},
		"founders stay":              {1, statusOf("vvv", 2, 1), step{action: stop}},
		"the last of five rolls":     {5, statusOf("vvvvv", 4, 2), step{action: stop}},
		"the highest leaves":         {3, statusOf("vvvvv", 4, 2), step{action: leave}},
		"the next waits for it":      {3, statusOf("vvvvv", 3, 2), step{action: hold}},
		"and so does a rollout":      {3, statusOf("vvvvv", 2, 2), step{action: hold}},
		"a leave waits for a leader": {3, statusOf("dddvv", 4, -1), step{action: hold}},
		"a surplus pod is dead":      {3, statusOf("vvvdv", 4, 1), step{action: remove, member: "3", uncertain: true}},
		"nobody goes on a guess":     {unknownReplicas, statusOf("vvvdv", 4, 1), step{action: stop, uncertain: true}},
	} {
		got := decide(scale{"p", c.replicas}, c.status)
		if c.want.reason = got.reason; got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestMembersOutsideStatefulSetAreNotSurplus(t *testing.T) {
	for _, name := range []string{"", "7", "q-7", "p-x-7", "p-07", "p-+7", "p--7"} {
		if (scale{"p", 3}).surplusOrdinal(name) != 0 {
			t.Errorf("%q would be removed", name)
		}
	}
}

func TestHookWithoutNodeEndsAfterConfirmationOrTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := hook{set: "p", out: io.Discard, log: slog.New(slog.DiscardHandler), replicas: func(context.Context) (int, error) { return 3, nil },
			node: stoppedNode{}}
		for _, wait := range []time.Duration{0, 3 * time.Second, time.Hour} {
			begun := time.Now()
			if err := h.run(t.Context(), wait); time.Since(begun) != min(wait, confirmDelay) || (err != nil) != (wait < confirmDelay) {
				t.Errorf("--wait %v: after %v: %v", wait, time.Since(begun), err)
			}
		}
	})
}

// rejectedNode is a node whose leave passes a dry run, but is approved only with force.
type rejectedNode struct{ runningNode }

func (rejectedNode) LeaveCluster(_ context.Context, req *adminv1.LeaveClusterRequest) (*adminv1.LeaveClusterResponse, error) {
	if !req.GetDryRun() && !req.GetForce() {
		return nil, errors.New("another node has just left")
	}
	return &adminv1.LeaveClusterResponse{}, nil
}

func TestHookForcesALeaveOnlyAfterItsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := hook{set: "p", out: io.Discard, log: slog.New(slog.DiscardHandler), replicas: func(context.Context) (int, error) { return 3, nil },
			node: rejectedNode{runningNode{status: statusOf("vvvvv", 4, 2)}}}
		begun := time.Now()
		if err := h.run(t.Context(), time.Minute); err != nil || time.Since(begun) != time.Minute {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
	})
}

func TestUnknownReplicaCountFailsOnlyAPodThatMayHaveToLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for c, fails := range map[struct{ code, ordinal int }]bool{{401, 4}: false, {404, 4}: false, {403, 4}: true, {500, 3}: true, {403, 2}: false} {
			h := hook{set: "p", out: io.Discard, log: slog.New(slog.DiscardHandler), node: runningNode{status: statusOf("vvvvv", c.ordinal, 2)},
				replicas: func(context.Context) (int, error) { return 0, &statusError{code: c.code} }}
			if err := h.run(t.Context(), time.Hour); (err != nil) != fails {
				t.Errorf("%+v: got %v", c, err)
			}
		}
	})
}

func TestReplicasRequiresScaleResponse(t *testing.T) {
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{200, `{"kind":"Scale","spec":{"replicas":3},"status":{"replicas":5}}`, "3 <nil>"},
		{200, `{"kind":"Scale","spec":{}}`, "0 <nil>"},
		{200, `{}`, "expected a Scale"},
		{200, `<html>`, "expected a Scale"},
		{403, `{"kind":"Status","message":"cannot get resource"}`, "403 Forbidden cannot get resource"},
	} {
		api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		defer api.Close()
		dir, getenv := accountAt(t, api)
		set := statefulSet{"p", dir, getenv}
		if got := fmt.Sprint(set.replicas(t.Context())); !strings.Contains(got, c.want) {
			t.Errorf("%d %s: got %s, want %s", c.status, c.body, got, c.want)
		}
	}
}

// accountAt returns the service account directory and the environment of a pod that uses the server.
func accountAt(t *testing.T, api *httptest.Server) (string, func(string) string) {
	dir, ca := t.TempDir(), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
	for name, text := range map[string]string{"ca.crt": string(ca), "namespace": "n", "token": "t\n"} {
		os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
	}
	host, port, _ := net.SplitHostPort(api.Listener.Addr().String())
	env := map[string]string{"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port}
	return dir, func(name string) string { return env[name] }
}

// runningNode is a node whose status does not change.
type runningNode struct {
	Node
	status *adminv1.GetStatusResponse
}

func (n runningNode) GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	return n.status, nil
}

// stoppedNode is a node without an admin socket.
type stoppedNode struct{ Node }

func (stoppedNode) GetStatus(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error) {
	return nil, errors.New("no socket")
}

func TestANodeThatCannotWriteWaitsOnlyForAQuorum(t *testing.T) {
	for members, stops := range map[string]bool{"vvv": true, "dvv": false} {
		status := statusOf(members, 2, 0)
		status.Cluster.Voters, status.Members[2].WriteProblem = 3, "has too little disk space"
		if got := decide(scale{"p", 3}, status); (got.action == stop) != stops {
			t.Errorf("%s: got %+v", members, got)
		}
	}
}

func TestANodeThatCannotWriteDoesNotRelyOnAFullOrDisconnectedVoter(t *testing.T) {
	const store, otherStore = "does not have the cluster's store", "cannot reach the storage"
	for _, c := range []struct {
		own, other string
		stops      bool
	}{
		{"full", "full", false}, {store, "full", false}, {store, "link", false}, {"link", store, false},
		{store, store, true}, {store, otherStore, true}, {"full", store, true},
	} {
		status := statusOf("vvv", 2, 0)
		status.Cluster.Voters, status.Members[2].WriteProblem = 3, c.own
		status.Members[2].Disk = &adminv1.Disk{Low: c.own == "full"}
		status.Members[1].WriteProblem, status.Members[1].Disk = c.other, &adminv1.Disk{Low: c.other == "full"}
		if got := decide(scale{"p", 3}, status); (got.action == stop) != c.stops {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
