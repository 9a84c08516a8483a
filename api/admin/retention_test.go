package admin

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const app = "pay/app"

// trashFixture is an accessFixture with a trash period of 14 days.
type trashFixture struct {
	*accessFixture
	retention adminv1connect.RetentionServiceClient
}

func newTrashFixture(t *testing.T) trashFixture {
	t.Helper()
	f := trashFixture{accessFixture: newAccessFixture(t)}
	f.retention = adminv1connect.NewRetentionServiceClient(f.http, "http://s")
	f.setTrash(&metav1.Trash{Keep: int64(14 * 24 * time.Hour)})
	return f
}

func (f trashFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f trashFixture) setTrash(trash *metav1.Trash) {
	settings := meta.DefaultSettings()
	settings.Trash = trash
	f.must(f.ledger.Configure(f.t.Context(), settings))
}

func (f trashFixture) mustPropose(c *metav1.Command) uint64 {
	f.t.Helper()
	result, err := f.ledger.Propose(f.t.Context(), c)
	f.must(err)
	return result.GetIndex()
}

// advanceDays advances the clock by n days, and returns the log index.
func (f trashFixture) advanceDays(n int64) uint64 {
	f.clock.Add(n * int64(24*time.Hour))
	return f.mustPropose(&metav1.Command{Kind: &metav1.Command_Tidy{Tidy: &metav1.Tidy{}}})
}

// push pushes a different image for each tag, one second apart, and returns the last digest.
func (f trashFixture) push(tags ...string) (d meta.Digest) {
	for _, tag := range tags {
		f.clock.Add(int64(time.Second))
		d = f.put(f.t, app, tag, nil, "", tag)
	}
	return d
}

// pushSigned pushes an index with one platform, each with a referrer and a cosign tag: six manifests in all.
func (f trashFixture) pushSigned(tag, platform string) (index, child meta.Digest) {
	child = f.put(f.t, app, platform, nil, "")
	index = f.put(f.t, app, tag, []meta.Digest{child}, "", tag)
	for _, d := range []meta.Digest{index, child} {
		f.put(f.t, app, "sbom of "+d.String(), nil, d)
		f.push(signatureOf(d))
	}
	return index, child
}

func signatureOf(d meta.Digest) string { return strings.Replace(d.String(), ":", "-", 1) + ".sig" }

// pull records a pull. Without a digest it records that pull counts were lost.
func (f trashFixture) pull(d meta.Digest) {
	c := &metav1.AddPulls{Lost: true}
	if d != "" {
		c = &metav1.AddPulls{Pulls: []*metav1.PullCount{{Repository: app, Digest: d.Bytes(), Count: 1}}}
	}
	f.mustPropose(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: c}})
}

// setRules sets the retention rules r0, r1 and so on. Each is a tag pattern followed by fields, in which 7d stands for a
// week.
func (f trashFixture) setRules(rules ...string) {
	f.t.Helper()
	for i, rule := range rules {
		tags, fields, _ := strings.Cut(rule, " ")
		fields = strings.NewReplacer("7d", "604800e9", "90d", "7776000e9").Replace(fields)
		rules[i] = fmt.Sprintf("{'name':'r%d','repositories':['%s'],'tags':['%s'],%s}", i, app, tags, fields)
	}
	revision := cmp.Or(valueIn(f.want("root", "GetRetention", ""), "revision"), "0")
	f.want("root", "SetRetention", "{'revision':"+revision+",'policy':{'rules':["+strings.Join(rules, ",")+"]}}")
}

func (f trashFixture) plan() *adminv1.ApplyRetentionRequest {
	f.t.Helper()
	stream, err := f.retention.PlanRetention(f.t.Context(), &adminv1.PlanRetentionRequest{})
	f.must(err)
	defer stream.Close()
	out := &adminv1.ApplyRetentionRequest{}
	for stream.Receive() {
		out.Verdicts, out.Plan = append(out.Verdicts, stream.Msg().GetVerdicts()...), stream.Msg().GetSummary()
	}
	f.must(stream.Err())
	return out
}

func (f trashFixture) apply(plan *adminv1.ApplyRetentionRequest) *adminv1.ApplyRetentionResponse {
	f.t.Helper()
	out, err := f.retention.ApplyRetention(f.t.Context(), plan)
	f.must(err)
	return out
}

// state returns the visible tags, with "sig" for each signature, and the number of manifests.
func (f trashFixture) state() string {
	v := f.ledger.State().View()
	defer v.Close()
	row, _ := v.Repository(app)
	tags, _, _ := v.Tags(app, "", maxPageSize)
	var names []string
	for _, tag := range tags {
		names = append(names, tag.Name[strings.LastIndex(tag.Name, ".")+1:])
	}
	return strings.Join(append(names, fmt.Sprint(row.GetManifests())), " ")
}

func (f trashFixture) wantState(want string) {
	f.t.Helper()
	if got := f.state(); got != want {
		f.t.Fatalf("tags and manifests: got %q, expected %q", got, want)
	}
}

// TestRetentionRules covers typical rules and accidents that are known from other registries. Each run is undone
// afterwards.
func TestRetentionRules(t *testing.T) {
	const now = "'deleteAfter':0"
	for _, c := range []struct {
		name, rules string
		before      func(trashFixture)
		left, warns string
	}{
		{"by pattern and age", "prod-* 'deleteAfter':90d|dev-* 'deleteAfter':7d|*-snapshot " + now, func(a trashFixture) {
			a.push("prod-1", "other")
			a.advanceDays(83)
			a.push("prod-2", "dev-1")
			a.advanceDays(8)
			a.push("dev-2", "x-snapshot")
		}, "dev-2 other prod-2 3", ""},
		{"never pulled is not the oldest, nor ousts what runs", "* 'keepLastPulled':1," + now, func(a trashFixture) {
			a.pull(a.push("a"))
			a.pull(a.push("b"))
			a.push("c", "d")
		}, "b d 2", ""},
		{"the pull of a shared platform displaces no other tag", "* 'keepLastPulled':2," + now, func(a trashFixture) {
			a.pull(a.push("0", "a"))
			platform := []meta.Digest{a.put(a.t, app, "amd64", nil, "")}
			a.put(a.t, app, "b", platform, "", "b")
			rebuild := a.put(a.t, app, "c", platform, "", "c")
			a.push("new")
			a.advanceDays(1)
			a.pull(rebuild)
			a.pull(platform[0])
		}, "a b c new 5", ""},
		{"a restore does not lose the last pull", "* 'keepLastPulled':2," + now, func(a trashFixture) {
			d := a.push("a")
			a.pull(d)
			a.remove(d, "")
			a.want("lead", "Restore", tagA+"}")
			a.advanceDays(2)
			a.pull(a.push("b", "c", "d"))
		}, "a c d 3", ""},
		{"never pulled counts from its push", "* 'keepPulled':7d," + now, func(a trashFixture) {
			b := a.push("a", "b")
			a.advanceDays(8)
			a.pull(b)
			a.push("c")
		}, "b c 2", ""},
		{"a platform's pull counts for its index", "* 'keepPulled':7d," + now, func(a trashFixture) {
			_, child := a.pushSigned("b", "amd64")
			a.push("a")
			a.advanceDays(8)
			a.pull(child)
		}, "b sig sig 6", ""},
		{"lost counts are pulls", "* 'keepPulled':7d," + now, func(a trashFixture) {
			a.push("a")
			a.advanceDays(8)
			a.pull("")
		}, "a 1", "may have been lost"},
		{"running, but pulled long ago", "* 'keepPulled':7d," + now, func(a trashFixture) {
			_, child := a.pushSigned("b", "amd64")
			a.push("a")
			a.want("lead", "SetPin", "{'repository':'pay/app','reference':'"+child.String()+"','ttl':'999999s'}")
			a.want("lead", "SetPin", "{'repository':'pay/app','reference':'a','ttl':'60s'}")
			a.advanceDays(8)
		}, "b sig sig 6", ""},
		{"the date is the tag's", "* 'keepPushed':7d," + now, func(a trashFixture) {
			a.push("a", "b")
			a.advanceDays(8)
			a.put(a.t, app, "a", nil, "", "promoted")
		}, "promoted 1", ""},
		{"tags of one image go one by one, and equals stay", "* 'keepNewest':1," + now, func(a trashFixture) {
			a.push("z")
			a.put(a.t, app, "z", nil, "", "a", "b")
		}, "a b 1", ""},
		{"counting images", "* 'keepNewest':2,'countImages':true," + now, func(a trashFixture) {
			a.push("a", "b", "c", "d")
			a.put(a.t, app, "a", nil, "", "e")
			a.put(a.t, app, "a", nil, "", "f")
		}, "a d e f 2", ""},
		{"one of each prefix is kept", "a* 'keepNewest':1|b* 'keepNewest':1|* " + now, func(a trashFixture) { a.push("a1", "b1", "b2") }, "a1 b2 2", ""},
		{"signatures are not counted, and stay with a shared platform", "* 'keepNewest':1," + now, func(a trashFixture) {
			a.pushSigned("a", "arm64")
			a.pushSigned("b", "amd64")
			a.pushSigned("c", "amd64")
		}, "c sig sig 6", ""},
		{"a second signature stays with its image, and the first goes with it", "* 'keepNewest':1," + now, func(a trashFixture) {
			for _, tag := range []string{"a", "b"} {
				signature := signatureOf(a.push(tag))
				a.push(signature)
				a.put(a.t, app, "second of "+tag, nil, "", signature)
			}
		}, "b sig 3", ""},
		{"a protected tag stays whoever may delete it", "* " + now, func(a trashFixture) {
			a.push("a", "v1")
			a.want("root", "ApplyPolicy", "{'revision':1,'sections':['protect'],'policy':{'protections':[{'name':'releases','repositories':['**'],'tags':['v*'],'delete':['everybody']}]}}")
			a.want("root", "PlanRetention", "", "'releases'", "protected from deletion")
		}, "v1 1", ""},
		{"rules that contradict", "a* " + now + "|a* 'keepAlways':true|b* 'deleteAfter':7d|b* " + now, func(a trashFixture) { a.push("a", "b") },
			"a b 2", "rule r0 deletes nothing: rule r1 keeps"},
		{"a rule that matches nothing", "typo-* " + now, func(a trashFixture) { a.push("a") }, "a 1", "rule r0 matches no tag"},
		{"an exception of tags that matches nothing", "* 'exceptTags':['a','relaese*']," + now, func(a trashFixture) { a.push("a", "release") },
			"a 1", "rule r0: its exception relaese* matches no tag"},
		{"an exception of repositories that matches nothing", "b 'exceptRepositories':['pay/ap']," + now, func(a trashFixture) { a.push("a", "b") },
			"a 1", "rule r0: its exception pay/ap matches no repository"},
		{"an exception that matches", "* 'exceptTags':['a']," + now, func(a trashFixture) { a.push("a", "b") }, "a 1", ""},
		{"a rule that matches everything", "* " + now, func(a trashFixture) { a.pushSigned("a", "amd64") }, "0", "no tag remains in pay/app"},
		{"keeping deletes nothing", "* 'keepNewest':1", func(a trashFixture) { a.push("a", "b") }, "a b 2", "no rule deletes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := newTrashFixture(t)
			a.setRules(strings.Split(c.rules, "|")...)
			c.before(a)
			before, index, plan := a.state(), a.advanceDays(0), a.plan()
			if a.advanceDays(0) != index+1 {
				t.Error("the plan has written")
			}
			if got := strings.Join(plan.GetPlan().GetWarnings(), "; "); !strings.Contains(got, c.warns) || c.warns == "" && got != "" {
				t.Errorf("warnings: got %q, expected %q", got, c.warns)
			}
			run := a.apply(plan)
			if a.wantState(c.left); run.GetRemoved() != plan.GetPlan().GetRemoved() {
				t.Errorf("planned %v, did %v", plan.GetPlan(), run)
			}
			if run.GetRemoved() > 0 {
				a.want("root", "Restore", fmt.Sprintf("{'run':%d}", run.GetRun()), "!refusal")
				a.want("root", "GetRetention", "", "undone")
			}
			a.wantState(before)
			a.apply(a.plan())
			a.wantState(before)
		})
	}
}

func TestApplyRetentionDeletesOnlyWhatPlanAndRulesSelect(t *testing.T) {
	f := newTrashFixture(t)
	f.setRules("* 'deleteAfter':0")
	f.push("again", "goes", "kept", "moved")
	plan := f.plan()
	f.push("again", "new")
	f.put(t, app, "new", nil, "", "moved")
	f.setRules("* 'deleteAfter':0", "kept 'keepAlways':true")
	var got []string
	for _, v := range f.apply(proto.CloneOf(plan)).GetSpared() {
		got = append(got, v.GetTag()+": "+v.GetReason())
	}
	if f.wantState("again kept moved new 4"); strings.Join(got, ", ") != "again: written since the plan, kept: kept always, moved: written since the plan" {
		t.Error(got)
	}
	plan.Plan.ClusterId = "another"
	_, err := f.retention.ApplyRetention(t.Context(), plan)
	wantCode(t, err, connect.CodeFailedPrecondition)
	f.setTrash(nil)
	f.want("root", "PlanRetention", "", "3 of the deletions cannot be undone")
}

// beforeCommand runs fn before the nth command from now on.
func (f trashFixture) beforeCommand(n int64, fn func()) {
	var seen atomic.Int64
	f.serve(func(c *Config) {
		c.Ledger = hookedLedger{Ledger: c.Ledger, propose: func() {
			if seen.Add(1) == n {
				fn()
			}
		}}
	})
}

func TestRetentionHonorsChangesDuringARun(t *testing.T) {
	for name, c := range map[string]struct {
		fn   func(trashFixture, meta.Digest)
		want string
	}{
		"push": {func(f trashFixture, _ meta.Digest) { f.push("a") }, "during the run"},
		"pull": {trashFixture.pull, "during the run"},
		"pin": {func(f trashFixture, _ meta.Digest) {
			f.want("root", "SetPin", "{'repository':'pay/app','reference':'a','ttl':'9s'}")
		}, "during the run"},
		"rules": {func(f trashFixture, _ meta.Digest) { f.setRules() }, "aborted"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTrashFixture(t)
			f.setRules("* 'keepPulled':7d,'deleteAfter':0")
			d := f.push("a")
			f.advanceDays(8)
			f.beforeCommand(2, func() { c.fn(f, d) })
			f.want("root", "ApplyRetention", protojson.Format(f.plan()), c.want)
			f.wantState("a 1")
		})
	}
}

// leaderLossLedger loses its leader during one command, after the command has taken effect.
type leaderLossLedger struct {
	meta.Ledger
	left *atomic.Int64
}

func (l leaderLossLedger) Propose(ctx context.Context, c *metav1.Command) (result *metav1.Result, err error) {
	left := l.left.Add(-1)
	if left >= 0 {
		result, err = l.Ledger.Propose(ctx, c)
	}
	if left <= 0 {
		return nil, meta.Refuse(metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Noun_NOUN_CLUSTER, "the leader is lost")
	}
	return result, err
}

// callWithLeaderLoss makes a call whose nth command loses the leader.
func (f trashFixture) callWithLeaderLoss(n int64, method, body string) {
	f.t.Helper()
	left := new(atomic.Int64)
	left.Store(n)
	f.serve(func(c *Config) { c.Ledger = leaderLossLedger{c.Ledger, left} })
	f.want("root", method, body, "unknown")
	f.serve(func(*Config) {})
}

func TestRetentionAndUndoResumeAfterLeaderLoss(t *testing.T) {
	for n := range int64(3) {
		f := newTrashFixture(t)
		f.setRules("* 'deleteAfter':0")
		for i := range 12 {
			f.pushSigned(fmt.Sprint("t", i), fmt.Sprint(i%3))
		}
		before, plan := f.state(), f.plan()
		plan.Run = f.apply(&adminv1.ApplyRetentionRequest{Plan: plan.GetPlan(), More: true}).GetRun()
		f.callWithLeaderLoss(n+1, "ApplyRetention", protojson.Format(plan))
		f.apply(plan)
		f.wantState("0")
		undo := fmt.Sprintf("{'run':%d}", plan.GetRun())
		f.callWithLeaderLoss(5*n+1, "Restore", undo)
		f.want("root", "Restore", undo, "!refusal")
		f.wantState(before)
	}
}

func TestAnAdminOfAProjectSetsOnlyItsRules(t *testing.T) {
	f := newTrashFixture(t)
	rule := func(name, pattern string) string {
		return "{'name':'" + name + "','repositories':['" + pattern + "'],'tags':['*'],'deleteAfter':0}"
	}
	f.want("root", "SetRetention", "{'policy':{'schedule':'@daily','rules':["+rule("theirs", "hidden/**")+"]}}")
	for given, code := range map[string]string{
		"'rules':[" + rule("all", "**") + "]":       "permission_denied",
		"'schedule':'@hourly'":                      "permission_denied",
		"'approveAbove':100":                        "permission_denied",
		"'rules':[" + rule("ours", "pay/A") + "]":   "invalid_argument",
		"'rules':[{'name':'bare','deleteAfter':0}]": "invalid_argument",
	} {
		f.want("lead", "SetRetention", "{'revision':1,'policy':{"+given+"}}", code)
	}
	ours := "'policy':{'rules':[" + rule("ours", "pay/**") + "]}}"
	f.want("lead", "SetRetention", "{"+ours, "aborted")
	f.want("lead", "PlanRetention", "{'repositories':'pay/**',"+ours, "'removed':'2'", "!hidden", "!theirs")
	f.want("lead", "SetRetention", "{'revision':1,"+ours)
	f.want("lead", "GetRetention", "", "ours", "!theirs")
	f.want("root", "GetRetention", "", "ours", "theirs", "@daily")
	plan := f.plan()
	plan.Plan.Repositories = "pay/**"
	f.want("lead", "ApplyRetention", protojson.Format(plan), "invalid_argument", "but lists")
}

func TestAPlanFromBeforeARecoveryIsRefused(t *testing.T) {
	f := newTrashFixture(t)
	saved := protojson.Format(f.plan())
	f.mustPropose(&metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: &metav1.RaiseIncarnation{Incarnation: 2, NodeId: "n"}}})
	f.want("root", "ApplyRetention", saved, "failed_precondition", "recovered: create a new plan")
	f.apply(f.plan())
}

func TestUnknownRepositoryIsAnError(t *testing.T) {
	f := newTrashFixture(t)
	f.push("a")
	for _, method := range []string{"PlanRetention", "ListTrash", "EmptyTrash", "ListPins"} {
		f.want("root", method, "{'repositories':'pay'}", "not_found", "'pay/**'")
	}
	for _, pattern := range []string{"pay", "pya/**"} {
		plan := f.plan()
		plan.Plan.Repositories = pattern
		if _, err := f.retention.ApplyRetention(t.Context(), plan); connect.CodeOf(err) != connect.CodeNotFound {
			t.Errorf("a run in %s: got %v", pattern, err)
		}
	}
	f.want("root", "GetRetention", "", "!runs")
	f.want("root", "PlanRetention", "{'repositories':'pay','policy':{}}", "'pay/**'") // rules may be set before their repositories exist
	f.want("root", "SetQuota", "{'project':'pya','quota':{'tags':9}}", "spelled right")
	f.want("root", "SetQuota", "{'project':'pay','quota':{'tags':99}}", "!spelled right")
}

func TestPlanChecksExceptionsOfAWiderRule(t *testing.T) {
	f := newTrashFixture(t)
	f.push("a")
	f.want("root", "PlanRetention", "{'repositories':'pay/**','policy':{'rules':[{'name':'r','repositories':['**'],'tags':['*'],'deleteAfter':0,"+
		"'exceptRepositories':['pay/app','pay/bsae','shop/**']}]}}", "exception pay/bsae", "!exception pay/app", "!exception shop")
}
