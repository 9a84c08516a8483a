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
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// idleCollector reports only its settings.
type idleCollector struct{ admin.Collector }

func (idleCollector) Settings(_ context.Context, into *adminv1.GetCollectionResponse) {
	into.Enabled, into.Schedule, into.Mark = true, "@daily", &adminv1.OwnerMark{Held: true}
}

// fixedStatus is a node with a constant status.
type fixedStatus struct{ *adminv1.GetStatusResponse }

func (s fixedStatus) Status(context.Context) (*adminv1.GetStatusResponse, error) {
	return proto.CloneOf(s.GetStatusResponse), nil
}

func (s fixedStatus) serve(c *admin.Config) { c.Members = s }

func threeNodes() fixedStatus {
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
	return fixedStatus{s}
}

func TestClusterPageLabelsTheStatus(t *testing.T) {
	s := threeNodes()
	s.Members[2].Reachable, s.Cluster.FailureTolerance, s.Store.Findings = false, 0, 2
	s.Cluster.Term, s.Node.AppliedIndex, s.Node.CertificateExpires = 7, 1495, s.Store.Collected
	for range 3 {
		s.Cluster.Elections = append(s.Cluster.Elections, &adminv1.Election{At: timestamppb.New(time.Now().Add(-5 * time.Minute)), Cause: "silence"})
	}
	s.Node.Checks = []*adminv1.Check{{Name: "store", Detail: "failed at " + markTime(s.Store.Collected)}}
	g := newHarness(t, s.serve)
	p := g.get(clusterPath)
	p.has("Reachable nodes 2 of 3", "Leader b Failure tolerance 0", "voter This node 1ms ago", "voter Unreachable", "40.0 GiB of 100.0 GiB free",
		"Cluster name main Cluster ID c Leader b Raft term 7 Voters 3 Failure tolerance 0 more nodes can fail",
		"Leader elections in the last 24 hours 3 Leader stopped responding: 3 The leader changes often", "Last election 5 minutes ago",
		"This node Name a Ready n1 Version v1 Applied index on this node 1,495 TLS certificate expires 2026-01-02 03:04 UTC Storage s3 layers",
		"Missing c (n3): no response from 10.0.0.3:7947", "Problem 2 bucket settings conflict")
	p.lacks("incarnation", "deletions have reached")
	if !strings.Contains(p.body, `failed at <time datetime="2026-01-02T03:04:00Z">`) {
		t.Errorf("times cannot be converted to the reader's time zone:\n%s", p.body)
	}
	g.header.Set("Accept-Language", "zh-CN")
	g.get(clusterPath).has("集群 ID c 主节点 b Raft 任期 7 投票节点数 3")
	g.get(adminPath + "/gc").has("存储所有权 属于本集群")
}

// fixedCollector reports a fixed state of garbage collection.
type fixedCollector struct {
	admin.Collector
	state *adminv1.GetCollectionResponse
}

func (c fixedCollector) Settings(_ context.Context, into *adminv1.GetCollectionResponse) {
	proto.Merge(into, c.state)
}

func TestGarbageCollectionPageLabelsTheState(t *testing.T) {
	at := func(second int) *timestamppb.Timestamp {
		return timestamppb.New(time.Date(2026, 1, 2, 3, 4, second, 0, time.UTC))
	}
	state := &adminv1.GetCollectionResponse{
		Enabled: true, Schedule: "@hourly", UnsafeShort: true, Requested: at(0), Linking: &adminv1.LinkWalk{Visited: 12, Percent: 40},
		Running: &adminv1.Cycle{Begun: at(0), Phase: metav1.CyclePhase_CYCLE_PHASE_SWEEP},
		Last: &adminv1.Cycle{
			Begun: at(0), Ended: at(2), Outcome: metav1.CycleOutcome_CYCLE_OUTCOME_TROUBLED, Trouble: "access denied",
			Count: &metav1.CycleCount{
				Marked: 1200, UntaggedManifests: 1, CondemnedBlobs: 2, CondemnedBytes: 2 << 10, DeletedKeys: 3, DeletedBytes: 3 << 10,
				OrphanKeys: 4, OrphanBytes: 4 << 10, AbortedMultiparts: 5, Failed: 6,
			},
			Kept: &metav1.CycleKept{Keys: 10, Bytes: 10 << 10, ForDelay: 1, ForBackup: 2, ForMark: 3, ForEpoch: 4},
		},
		Mark:     &adminv1.OwnerMark{Problem: "the marker names another cluster"},
		Oldest:   &adminv1.Restorable{Backup: "b1", Time: at(0)},
		Findings: []*adminv1.Finding{{Grave: true, Text: "a lifecycle rule expires objects"}},
	}
	g := newHarness(t, threeNodes().serve, func(c *admin.Config) { c.Collector = fixedCollector{state: state} })
	g.get(adminPath+"/gc").has("Schedule @hourly Unsafe", "40% (12 read)", "Cycle requested 2026-01-02 03:04 UTC",
		"Current cycle Deleting marked blobs Started 2026-01-02 03:04 UTC",
		"Last cycle 2026-01-02 03:04 UTC Completed with errors Duration: 2s Blobs checked: 1,200 Untagged manifests deleted: 1",
		"Blobs marked for deletion: 2 (2.0 KiB) Objects deleted: 3 (3.0 KiB) Orphaned objects deleted: 4 (4.0 KiB)",
		"Multipart uploads aborted: 5 Failed deletions: 6 Last error access denied",
		"Pending deletions 10 objects (10.0 KiB) Waiting for gc.delay: 1 Kept for backups: 2", "does not own the storage: 3 Written by another cluster: 4",
		"Storage ownership Not owned: nothing is deleted the marker names another cluster",
		"Oldest restorable backup 2026-01-02 03:04 UTC Incomplete b1", "Bucket configuration Risk of data loss a lifecycle rule expires objects")
	state.Enabled = false
	g.get(adminPath + "/gc").has("Schedule Disabled on this node")
}

func TestEveryPageLinksToTheManual(t *testing.T) {
	g := newLoginHarness(t)
	for _, p := range []testPage{g.get(loginPath), g.get(home + "nothing"), g.logIn("root").get(home)} {
		if !strings.Contains(p.body, `href="https://github.com/pontoon-registry/pontoon/blob/main/deploy/docs/README.md" rel="noreferrer">Help</a>`) {
			t.Errorf("%s has no Help link", p.url)
		}
	}
}

func TestClusterPageShowsWorstProblemFirst(t *testing.T) {
	s := threeNodes()
	g := newHarness(t, s.serve)
	for _, step := range []struct {
		worsen func()
		want   string
	}{
		{func() {}, "reports no problems"},
		{func() { s.Node.Due = nil }, "See the recommendations below"},
		{func() {}, "Scheduled backups are disabled"},
		{func() { s.Members[2].Disk.Low = true }, "something needs attention"},
		{func() { s.Members[2].Disk.Low, s.Node.Checks = false, []*adminv1.Check{{Name: "store"}} }, "something needs attention"},
		{func() { s.Cluster.FailureTolerance = 0 }, "cannot tolerate another node failure"},
		{func() { s.Node.Ready = false }, "This node is not ready"},
		{func() { s.Cluster.Leader = "" }, "The cluster has no leader"},
		{func() { s.Cluster.FailureTolerance = -1 }, "cannot reach a quorum"},
	} {
		step.worsen()
		g.get(clusterPath).has(step.want)
	}
	p := g.get(clusterPath)
	p.has("Voters 3 Failure tolerance No quorum", "10.0.0.3:7947")
	p.lacks("Last backup", "Storage by day")
}

// laggingWebhooks reports every webhook as failing and delayed.
type laggingWebhooks struct{ admin.Notifier }

func (laggingWebhooks) Advice(*meta.View) ([]string, error) { return nil, nil }

func (laggingWebhooks) Describe(_ *meta.View, row *metav1.Webhook) *adminv1.Webhook {
	return &adminv1.Webhook{Name: row.GetName(), State: "failing", Reason: "it answers 500", Lag: durationpb.New(7 * time.Minute), SetAside: 3}
}

type laggingMirrors struct{ admin.Mirrors }

func (laggingMirrors) Advice(*meta.View) ([]string, error) { return nil, nil }

func (laggingMirrors) Describe(_ *meta.View, row *metav1.Mirror) (*adminv1.Mirror, error) {
	return &adminv1.Mirror{Name: row.GetName(), Rule: row.GetRule(), State: "active", Lag: durationpb.New(3 * time.Hour), EventsBehind: 1000, MoreBehind: true}, nil
}

func TestClusterPageSectionsAuthorizeAndFailIndependently(t *testing.T) {
	g := newLoginHarness(t, threeNodes().serve, func(c *admin.Config) { c.Mirrors = nil })
	g.grant("user:ann", "auditor", policy.Everything)
	g.grant("user:ben", "admin", "shop/**")
	if p := g.get(clusterPath); !strings.HasPrefix(p.url, loginPath) {
		t.Errorf("who has not logged in got %s", p.url)
	}
	if p := g.logIn("ben").get(clusterPath); p.status != http.StatusForbidden {
		t.Errorf("the admin of a project got %d", p.status)
	}
	p := g.logIn("ann").get(clusterPath)
	p.has("Voters 3 Failure tolerance 1 more node can fail", "are shown only to their admins")
	p.lacks("Permission denied")
	g.logIn("root").get(clusterPath).has("something needs attention", "ListMirrors is not implemented", "Storage by day") // This node has no mirror service.
}

func TestClusterPageShowsBackupsWebhooksAndMirrors(t *testing.T) {
	g := newLoginHarness(t, threeNodes().serve, func(c *admin.Config) { c.Notifier, c.Mirrors = laggingWebhooks{}, laggingMirrors{} })
	g.command(`create_webhook {webhook {name: "ci" repositories: "**" format: "cloudevents" sealed: "s"}}`)
	g.command(`put_remote {remote {name: "far" url: "https://far.example"}}`)
	g.command(`create_mirror {name: "shop/dr" rule {repositories: "shop/**" remote: "far" remote_repositories: "copy/**" events: true overwrite: 1}}`)
	for i := range 2 {
		g.clock.Add(int64(time.Second))
		index := g.command(`open_backup {id: "%032x" place: "backup"}`, i)
		g.command(`complete_backup {id: "%032x" index: %d term: 1 wall_time: %d name: "n" size: 2048 sha256: "%032d"}`, i, index, time.Now().Add(-3*time.Hour).UnixNano(), 0)
	}
	p := g.logIn("root").get(clusterPath)
	p.has("ci Failing it answers 500 7 minutes 3", "dr shop/** → far:copy/** Active 3 hours 1,000+", "Last backup 3 hours ago")
	g.get(adminPath + "/backups").has(fmt.Sprintf("Complete 2.0 KiB backup %032x 2", 1)) // newest first, so another row follows
}

func TestClusterPageShowsJobsAndProtection(t *testing.T) {
	s, earlier := threeNodes(), timestamppb.New(time.Now().Add(-3*time.Hour))
	s.Jobs = []*adminv1.JobHealth{
		{Name: "gc", Description: "Deletes layers", Node: "b", Leader: true, LastSuccess: earlier},
		{Name: "store", Node: "a"}, {Name: "store", Node: "c"},
	}
	s.Protection = &adminv1.Protection{Losses: []*adminv1.Loss{
		{Kind: "node", Survivable: true, Detail: "3 voters"},
		{Kind: "disks", Survivable: true, Detail: "from the backups", AtRisk: durationpb.New(2 * time.Minute), Verified: earlier},
		{Kind: "bucket", Detail: "no replica", Advice: "configure one"},
		{Kind: "site", Detail: "no replica"},
	}}
	g := newHarness(t, s.serve)
	g.get(clusterPath).has("the data is at risk", "No listed job is failing", "gc Deletes layers b Healthy 3 hours ago",
		"All disks Survivable from the backups 2 minutes 3 hours ago", "The bucket Not protected no replica configure one")

	s.Jobs[0].Problems = []*adminv1.JobProblem{{Message: "<script>denied", Advice: "run `pontoon gc run`"}}
	p := g.get(clusterPath)
	p.has("something needs attention", "denied (job gc on b) Fix run pontoon gc run", "gc Deletes layers b Failing")
	if strings.Contains(p.body, "<script>denied") {
		t.Error("the problem is not escaped")
	}

	s.Protection.Losses = nil
	s.Jobs = s.Jobs[1:] // the leader runs an older release
	p = g.get(clusterPath)
	p.has("the jobs on b are not listed")
	p.lacks("reports no problems")

	s.Protection.LostImages, s.Protection.LostImageCount = []string{"shop/app:v1"}, 1
	g.get(clusterPath).has("something needs attention", "shop/app:v1")
}

func TestClusterPageListsRegionalStores(t *testing.T) {
	s := threeNodes()
	s.Protection = &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: "regional_store"}, {Kind: "whole_region"}}}
	s.Regions = &adminv1.ListRegionsResponse{Stores: []*adminv1.RegionStore{
		{Region: "ap", State: "filled", Problem: "no <b>response</b>", PendingLayers: 1200, PendingBytes: 3 << 30, Nodes: []string{"a", "b"}},
		{Region: "eu", State: "filling", Location: "s3 eu-west-1/layers"},
		{Region: "us", State: "not added"},
	}}
	g := newHarness(t, s.serve)
	g.get(clusterPath).has("ap Unusable no <b>response</b> 1,200 (3.0 GiB) a, b", "eu Filling 0 - s3 eu-west-1/layers", "us Not added",
		"The store of one region Not protected", "One whole region Not protected")
}
