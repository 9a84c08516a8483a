package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// idleCollector tells its settings, and is asked nothing else.
type idleCollector struct{ admin.Collector }

func (idleCollector) Settings(_ context.Context, into *adminv1.GetCollectionResponse) {
	into.Enabled, into.Schedule, into.Mark = true, "@daily", &adminv1.OwnerMark{Held: true}
}

// toldStatus is a node that always says the same.
type toldStatus struct{ *adminv1.GetStatusResponse }

func (s toldStatus) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	return proto.CloneOf(s.GetStatusResponse), nil
}

func (s toldStatus) serve(c *admin.Config) { c.Members = s }

func threeNodes() toldStatus {
	s := &adminv1.GetStatusResponse{
		Node:    &adminv1.NodeStatus{Id: "n1", Name: "a", Ready: true, Release: "v1", Store: "s3 layers", Due: map[string]bool{"backup": false}},
		Cluster: &adminv1.ClusterStatus{Id: "c", Name: "main", Leader: "n2", Voters: 3, FailureTolerance: 1},
		Store:   &adminv1.StoreStatus{Known: true, Owned: true, Outcome: "done", Collected: timestamppb.New(time.Date(2026, 1, 2, 3, 4, 0, 0, time.UTC))},
	}
	for i, name := range []string{"a", "b", "c"} {
		s.Members = append(s.Members, &adminv1.Member{
			Id: fmt.Sprint("n", i+1), Name: name, Address: fmt.Sprintf("10.0.0.%d:7947", i+1), Voter: true, Leader: name == "b", Reachable: true,
			LastContact: durationpb.New(time.Millisecond), Disk: &adminv1.Disk{Size: 100 << 30, Free: 40 << 30},
		})
	}
	return toldStatus{s}
}

func TestTheClustersPageSaysEachLineOfStatus(t *testing.T) {
	s := threeNodes()
	s.Members[2].Reachable, s.Cluster.FailureTolerance, s.Store.Findings = false, 0, 2
	s.Node.CertificateExpires = s.Store.Collected
	p := newRig(t, s.serve).get(clusterPath)
	for _, line := range words.Status(s.GetStatusResponse, time.Now(), func(*timestamppb.Timestamp) string { return "2026-01-02 03:04 UTC" }) {
		p.has(strings.ReplaceAll(line.Text, "`", ""))
	}
	p.has("Nodes that answer 2 of 3", "Leader b Nodes that may still fail 0", "voter This node 1ms ago", "voter No answer", "40.0 GiB of 100.0 GiB free", "on, @daily", "There is no backup")
	if !strings.Contains(p.body, `done at <time datetime="2026-01-02T03:04:00Z">`) {
		t.Errorf("the time of a sentence cannot be put into the reader's zone:\n%s", p.body)
	}
}

func TestTheClustersPageSaysTheWorstFirst(t *testing.T) {
	s := threeNodes()
	g := newRig(t, s.serve)
	for _, step := range []struct {
		worsen func()
		want   string
	}{
		{func() {}, "knows of no problem"},
		{func() { s.Node.Due["backup"] = true }, "There is advice below"},
		{func() {}, "The schedule has asked for a backup"},
		{func() { s.Node.Due = nil }, "Scheduled backups are off"},
		{func() { s.Members[2].Disk.Low = true }, "something needs attention"},
		{func() { s.Members[2].Disk.Low, s.Node.Checks = false, []*adminv1.Check{{Name: "store"}} }, "something needs attention"},
		{func() { s.Cluster.FailureTolerance = 0 }, "no more nodes may fail"},
		{func() { s.Node.Ready = false }, "This node is not ready"},
		{func() { s.Cluster.Leader = "" }, "No node leads now"},
		{func() { s.Cluster.FailureTolerance = -1 }, "There is no quorum"},
	} {
		step.worsen()
		g.get(clusterPath).has(step.want)
	}
	p := g.get(clusterPath)
	p.has("LOST: fewer than a majority", "10.0.0.3:7947")
	p.lacks("Backups", "Storage by day")
}

// lagging is mirrors and webhooks that are all behind.
type lagging struct{ admin.Notifier }

func (lagging) Advice(*meta.View) ([]string, error) { return nil, nil }

func (lagging) Describe(_ *meta.View, row *metav1.Webhook) *adminv1.Webhook {
	return &adminv1.Webhook{Name: row.GetName(), State: "failing", Reason: "it answers 500", Lag: durationpb.New(7 * time.Minute), SetAside: 3}
}

type laggingMirrors struct{ admin.Mirrors }

func (laggingMirrors) Advice(*meta.View) ([]string, error) { return nil, nil }

func (laggingMirrors) Describe(_ *meta.View, row *metav1.Mirror) (*adminv1.Mirror, error) {
	return &adminv1.Mirror{Name: row.GetName(), Rule: row.GetRule(), State: "active", Lag: durationpb.New(3 * time.Hour), EventsBehind: 1000, MoreBehind: true}, nil
}

func TestEachPartOfTheClustersPageGoesByItsRightAndFailsAlone(t *testing.T) {
	g := newLoginRig(t, threeNodes().serve)
	g.grant("user:ann", "auditor", policy.Everything)
	g.grant("user:ben", "admin", "shop/**")
	if p := g.get(clusterPath); !strings.HasPrefix(p.url, loginPath) {
		t.Errorf("who has not logged in got %s", p.url)
	}
	if p := g.logIn("ben").get(clusterPath); p.status != http.StatusForbidden {
		t.Errorf("the admin of a project got %d", p.status)
	}
	p := g.logIn("ann").get(clusterPath)
	p.has("3 voters, 1 more may fail", "are listed for those who administer them")
	p.lacks("not allowed")
	g.logIn("root").get(clusterPath).has("something needs attention", "ListMirrors is not implemented", "on, @daily", "Storage by day") // this node has no mirrors
}

func TestTheClustersPageHasBackupsAndTheLagOfFeeds(t *testing.T) {
	g := newLoginRig(t, threeNodes().serve, func(c *admin.Config) { c.Notifier, c.Mirrors = lagging{}, laggingMirrors{} })
	g.command(`create_webhook {webhook {name: "ci" repositories: "**" format: "cloudevents" sealed: "s"}}`)
	g.command(`put_remote {remote {name: "far" url: "https://far.example"}}`)
	g.command(`create_mirror {name: "shop/dr" rule {repositories: "shop/**" remote: "far" remote_repositories: "copy/**" events: true overwrite: 1}}`)
	for i := range backupRows + 1 {
		g.clock.Add(int64(time.Second))
		index := g.command(`open_backup {id: "%032x" place: "backup"}`, i)
		g.command(`complete_backup {id: "%032x" index: %d term: 1 wall_time: %d name: "n" size: 2048 sha256: "%032d"}`, i, index, time.Now().Add(-3*time.Hour).UnixNano(), 0)
	}
	p := g.logIn("root").get(clusterPath)
	p.has("ci failing it answers 500 7 minutes 3", "dr shop/** → far:copy/** active 3 hours 1,000+", "Last backup 3 hours ago", "The newest 5 of 6", "complete 2.0 KiB")
	p.has("something needs attention") // the webhook does
	if strings.Contains(p.body, fmt.Sprintf("<code>%032x", 0)) {
		t.Error("the oldest backup is listed")
	}
}
