package fleet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agent"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// simulation has three nodes and simulated agents, in simulated time. chaos/e2e tests the same with real processes.
type simulation struct {
	*testing.T
	nodes     [3]*Fleet
	leader    atomic.Int32
	stopLead  func()
	calls     atomic.Int64
	goroutine sync.WaitGroup
}

// images has a sparse index with a manifest of five large layers and a small one.
var images = map[string]oci.Image{
	"v1": {Digest: "index", IsIndex: true, Manifests: []ocispec.Descriptor{
		{Digest: "attestation", Platform: &ocispec.Platform{OS: "unknown", Architecture: "unknown"}},
		{Digest: "arm", Platform: &ocispec.Platform{OS: "linux", Architecture: "arm64", Variant: "v8"}},
		{Digest: "missing", Platform: &ocispec.Platform{OS: "linux", Architecture: "s390x"}},
	}},
	"arm": {Layers: []oci.Layer{{Digest: "a", Size: 100}, {Digest: "small", Size: 9}, {Digest: "b", Size: 100}, {Digest: "c", Size: 100}, {Digest: "d", Size: 100}, {Digest: "e", Size: 100}}},
}

func pullImage(_ context.Context, _ policy.Identity, _, reference string) (oci.Image, error) {
	image, ok := images[reference]
	if !ok {
		return image, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_MANIFEST, "manifest %s: not found", reference)
	}
	return image, nil
}

func simulate(t *testing.T, test func(*simulation)) {
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{T: t, stopLead: func() {}}
		t.Cleanup(s.goroutine.Wait)
		for i := range s.nodes {
			s.nodes[i] = New(Config{
				Leader: func() string {
					if int(s.leader.Load()) == i {
						return ""
					}
					return "other"
				},
				Dial:   func(string) (grpc.ClientConnInterface, error) { return s, nil },
				Ticket: func(id string, layer grant.Layer) (string, error) { return id + layer.Digest, nil },
				Pull:   pullImage, MinSize: 10, Log: slog.New(slog.DiscardHandler),
			})
			s.goroutine.Go(func() { _ = s.nodes[i].Run(t.Context()) })
		}
		s.elect(0)
		test(s)
	})
}

func (s *simulation) elect(node int32) {
	s.stopLead()
	ctx, cancel := context.WithCancel(s.Context())
	s.stopLead = cancel
	s.leader.Store(node)
	s.goroutine.Go(func() { _ = s.nodes[node].Lead(ctx) })
}

// Invoke passes a call to the leader's roster.
func (s *simulation) Invoke(ctx context.Context, method string, req, reply any, _ ...grpc.CallOption) error {
	s.calls.Add(1)
	methods := agentv1.RosterService_ServiceDesc.Methods
	m := methods[slices.IndexFunc(methods, func(m grpc.MethodDesc) bool { return strings.HasSuffix(method, "/"+m.MethodName) })]
	decode := func(into any) error { proto.Merge(into.(proto.Message), req.(proto.Message)); return nil }
	res, err := m.Handler(&s.nodes[s.leader.Load()].roster, ctx, decode, nil)
	if err == nil {
		proto.Merge(reply.(proto.Message), res.(proto.Message))
	}
	return err
}

func (*simulation) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

// startAgent starts an agent that sends each report to another node. download runs each task, which takes two seconds.
func (s *simulation) startAgent(id, name string, status *adminv1.AgentStatus, download func(*agentv1.Task)) (stop func()) {
	ctx, stop := context.WithCancel(s.Context())
	s.goroutine.Go(func() {
		var tasks []*agentv1.Task
		for i := len(id); ctx.Err() == nil; i++ {
			res, _ := s.nodes[i%3].report(ctx, &agentv1.Agent{Id: id, Name: name}, &agentv1.ReportRequest{Status: status, Tasks: tasks})
			tasks = res.GetTasks()
			for _, task := range tasks {
				if task.Finished = true; task.GetTicket() != id+task.GetDigest() || task.GetDigest() == "small" {
					s.Errorf("%s got the task %v", name, task)
				}
				download(task)
			}
			if len(tasks) > 0 {
				agent.Sleep(ctx, 2*time.Second, nil)
			}
		}
	})
	return stop
}

func arm() *adminv1.AgentStatus {
	return &adminv1.AgentStatus{Platform: "linux/arm64", CacheLimit: 1000}
}

func (s *simulation) preheat(onProgress func(*adminv1.PreheatResponse)) (last *adminv1.PreheatResponse) {
	err := s.nodes[2].Preheat(s.Context(), policy.Identity{}, &adminv1.PreheatRequest{Repository: "app", Tag: "v1"}, func(m *adminv1.PreheatResponse) error {
		last = m
		onProgress(m)
		return nil
	})
	if err != nil || !last.GetFinished() {
		s.Fatalf("got %v and %v", last, err)
	}
	return last
}

func TestPreheatOfAThousandAgentsSurvivesAChangeOfLeader(t *testing.T) {
	simulate(t, func(s *simulation) {
		for i := range 1000 {
			s.startAgent(fmt.Sprint(i), fmt.Sprint("host-", i), arm(), func(*agentv1.Task) {})
		}
		time.Sleep(20 * time.Second)
		if calls := s.calls.Load(); calls > 2*20*4 {
			s.Errorf("two followers made %d calls in 20 seconds", calls)
		}
		last := s.preheat(func(m *adminv1.PreheatResponse) {
			if m.GetDoneBytes() > 0 && s.leader.Load() == 0 {
				s.elect(1)
			}
		})
		if last.GetDoneHosts() != 1000 || last.GetDoneBytes() != 500_000 || last.GetTotalBytes() != 500_000 || s.leader.Load() != 1 {
			s.Errorf("got %d hosts and %d bytes with the leader %d", last.GetDoneHosts(), last.GetDoneBytes(), s.leader.Load())
		}
		s.elect(2)
		time.Sleep(rebuildTime + time.Millisecond)
		if sum := s.nodes[0].Summary(s.Context()); sum.GetOnline() != 1000 || sum.GetIncomplete() {
			s.Errorf("a new leader has %v", sum)
		}
	})
}

func TestPreheatReportsTheResultOfEachHost(t *testing.T) {
	simulate(t, func(s *simulation) {
		succeed := func(*agentv1.Task) {}
		fail := func(times int, permanent bool) func(*agentv1.Task) {
			return func(task *agentv1.Task) {
				if task.GetDigest() == "b" && times > 0 {
					times, task.Error, task.Permanent = times-1, "no\x1b[2J", permanent
				}
			}
		}
		s.startAgent("1", "broken", arm(), fail(maxAttempts, false))
		s.startAgent("2", "flaky", arm(), fail(maxAttempts-1, false))
		s.startAgent("3", "full", arm(), fail(1, true))
		s.startAgent("4", "intel", &adminv1.AgentStatus{Platform: "linux/amd64"}, succeed)
		s.startAgent("10", "mainframe", &adminv1.AgentStatus{Platform: "linux/s390x"}, succeed)
		kill := s.startAgent("5", "killed", arm(), succeed)
		s.startAgent("6", "small", &adminv1.AgentStatus{Platform: "linux/arm64", CacheLimit: 499}, succeed)
		stop, replace := s.startAgent("7", "stopped", arm(), succeed), s.startAgent("8", "upgraded", arm(), succeed)
		time.Sleep(time.Second)
		stop()
		time.Sleep(offlineAfter)
		replace()
		s.startAgent("9", "upgraded", arm(), succeed)
		time.Sleep(replacedAfter + 2*time.Second)
		var got []string
		for _, h := range s.preheat(func(*adminv1.PreheatResponse) { kill() }).GetHosts() {
			got = append(got, fmt.Sprintf("%s %s %d %s", h.GetName(), h.GetState(), h.GetDoneBytes(), h.GetError()))
		}
		want := []string{
			"broken failed 400 layer b (100 B): no [2J", "flaky done 500 ", "full failed 400 layer b (100 B): no [2J",
			"intel failed 0 the image has no platform linux/amd64; it has linux/arm64, linux/s390x", "killed failed 0 the agent went offline",
			"mainframe failed 0 platform linux/s390x: manifest missing: not found",
			"small failed 0 the image needs 500 B, but the agent's cache holds 499 B: free disk space, or raise the limit with `pontoon agent --cache-size SIZE`",
			"stopped offline 0 ", "upgraded done 500 ",
		}
		if !slices.Equal(got, want) {
			s.Errorf("got %q\nwant %q", got, want)
		}
	})
}

func TestAPreheatAfterAnOutageIncludesTheAgentsThatAreWaitingToRetry(t *testing.T) {
	simulate(t, func(s *simulation) {
		s.startAgent("1", "early", arm(), func(*agentv1.Task) {})
		time.AfterFunc(maxReportDelay, func() { s.startAgent("2", "late", arm(), func(*agentv1.Task) {}) })
		if got := s.preheat(func(*adminv1.PreheatResponse) {}).GetDoneHosts(); got != 2 {
			s.Errorf("preheated %d of 2 hosts", got)
		}
	})
}

func TestReportsAreLimitedAndPrintable(t *testing.T) {
	in := &adminv1.AgentStatus{
		Name: "forged", Online: true, Release: "\u202ev1\n" + strings.Repeat("é", 100), Labels: map[string]string{},
		Traffic: &adminv1.AgentTraffic{FromPeers: -1, FromCache: 1<<63 - 1},
	}
	for i := range 2 * maxLabels {
		in.Labels[fmt.Sprint(i)] = "\x00"
	}
	out := cleanReport(&agentv1.ReportRequest{Status: in, Tasks: make([]*agentv1.Task, 100)})
	s := out.GetStatus()
	if s.GetName() != "" || s.GetOnline() || s.GetRelease() != " v1 "+strings.Repeat("é", 37) || len(s.GetLabels()) != maxLabels || s.GetLabels()["0"] != " " ||
		s.GetProblem() == "" || s.GetTraffic().GetFromPeers() != 0 || s.GetTraffic().GetFromCache() != maxCount || len(out.GetTasks()) != maxTasks {
		t.Errorf("got %v", out)
	}
}
