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
	a := trashFixture{accessFixture: newAccessFixture(t)}
	a.retention = adminv1connect.NewRetentionServiceClient(a.http, "http://s")
	a.window(&metav1.Trash{Keep: int64(14 * 24 * time.Hour)})
	return a
}

func (f trashFixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f trashFixture) window(trash *metav1.Trash) {
	settings := meta.DefaultSettings()
	settings.Trash = trash
	f.must(f.ledger.Configure(f.t.Context(), settings))
}

func (f trashFixture) do(c *metav1.Command) uint64 {
	f.t.Helper()
	result, err := f.ledger.Propose(f.t.Context(), c)
	f.must(err)
	return result.GetIndex()
}

// days advances the clock by n days, and returns the log index.
func (f trashFixture) days(n int64) uint64 {
	f.clock.Add(n * int64(24*time.Hour))
	return f.do(&metav1.Command{Kind: &metav1.Command_Tidy{Tidy: &metav1.Tidy{}}})
}

// push pushes a different image for each tag, one second apart, and returns the last digest.
func (f trashFixture) push(tags ...string) (d meta.Digest) {
	for _, tag := range tags {
		f.clock.Add(int64(time.Second))
		d = f.put(f.t, app, tag, nil, "", tag)
	}
	return d
}

// signed pushes an index with one platform, each with a referrer and a cosign tag: six manifests in all.
func (f trashFixture) signed(tag, platform string) (index, child meta.Digest) {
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
	f.do(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: c}})
}

// rules sets the retention rules r0, r1 and so on. Each is a tag pattern followed by fields, in which 7d stands for a
// week.
func (f trashFixture) rules(rules ...string) {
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

func (f trashFixture) is(want string) {
	f.t.Helper()
	if got := f.state(); got != want {
		f.t.Fatalf("tags and manifests: got %q, expected %q", got, want)
	}
}

// Each case is an accident known from other registries, or a likely rule. After each, the run is undone.
func TestRetentionHasNoneOfTheKnownAccidents(t *testing.T) {
	const now = "'deleteAfter':0"
	for _, c := range []struct {
		name, rules string
		before      func(trashFixture)
		left, warns string
	}{
		{"by pattern and age", "prod-* 'deleteAfter':90d|dev-* 'deleteAfter':7d|*-snapshot " + now, func(a trashFixture) {
			a.push("prod-1", "other")
			a.days(83)
			a.push("prod-2", "dev-1")
			a.days(8)
			a.push("dev-2", "x-snapshot")
		}, "dev-2 other prod-2 3", ""},
		{"never pulled is not the oldest, nor ousts what runs", "* 'keepLastPulled':1," + now, func(a trashFixture) {
			a.pull(a.push("a"))
			a.pull(a.push("b"))
			a.push("c", "d")
		}, "b d 2", ""},
		{"never pulled counts from its push", "* 'keepPulled':7d," + now, func(a trashFixture) {
			b := a.push("a", "b")
			a.days(8)
			a.pull(b)
			a.push("c")
		}, "b c 2", ""},
		{"a platform's pull counts for its index", "* 'keepPulled':7d," + now, func(a trashFixture) {
			_, child := a.signed("b", "amd64")
			a.push("a")
			a.days(8)
			a.pull(child)
		}, "b sig sig 6", ""},
		{"lost counts are pulls", "* 'keepPulled':7d," + now, func(a trashFixture) {
			a.push("a")
			a.days(8)
			a.pull("")
		}, "a 1", "may have been lost"},
		{"running, but pulled long ago", "* 'keepPulled':7d," + now, func(a trashFixture) {
			_, child := a.signed("b", "amd64")
			a.push("a")
			a.want("lead", "SetPin", "{'repository':'pay/app','reference':'"+child.String()+"','ttl':'999999s'}")
			a.want("lead", "SetPin", "{'repository':'pay/app','reference':'a','ttl':'60s'}")
			a.days(8)
		}, "b sig sig 6", ""},
		{"the date is the tag's", "* 'keepPushed':7d," + now, func(a trashFixture) {
			a.push("a", "b")
			a.days(8)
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
			a.signed("a", "arm64")
			a.signed("b", "amd64")
			a.signed("c", "amd64")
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
		{"a rule that matches everything", "* " + now, func(a trashFixture) { a.signed("a", "amd64") }, "0", "no tag remains in pay/app"},
		{"keeping deletes nothing", "* 'keepNewest':1", func(a trashFixture) { a.push("a", "b") }, "a b 2", "no rule deletes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := newTrashFixture(t)
			a.rules(strings.Split(c.rules, "|")...)
			c.before(a)
			before, index, plan := a.state(), a.days(0), a.plan()
			if a.days(0) != index+1 {
				t.Error("the plan has written")
			}
			if got := strings.Join(plan.GetPlan().GetWarnings(), "; "); !strings.Contains(got, c.warns) || c.warns == "" && got != "" {
				t.Errorf("warnings: got %q, expected %q", got, c.warns)
			}
			run := a.apply(plan)
			if a.is(c.left); run.GetRemoved() != plan.GetPlan().GetRemoved() {
				t.Errorf("planned %v, did %v", plan.GetPlan(), run)
			}
			if run.GetRemoved() > 0 {
				a.want("root", "Restore", fmt.Sprintf("{'run':%d}", run.GetRun()), "!refusal")
				a.want("root", "GetRetention", "", "undone")
			}
			a.is(before)
			a.apply(a.plan())
			a.is(before)
		})
	}
}

func TestApplyRemovesWhatPlanAndRulesBothName(t *testing.T) {
	a := newTrashFixture(t)
	a.rules("* 'deleteAfter':0")
	a.push("again", "goes", "kept", "moved")
	plan := a.plan()
	a.push("again", "new")
	a.put(t, app, "new", nil, "", "moved")
	a.rules("* 'deleteAfter':0", "kept 'keepAlways':true")
	var got []string
	for _, v := range a.apply(proto.CloneOf(plan)).GetSpared() {
		got = append(got, v.GetTag()+": "+v.GetReason())
	}
	if a.is("again kept moved new 4"); strings.Join(got, ", ") != "again: written since the plan, kept: kept always, moved: written since the plan" {
		t.Error(got)
	}
	plan.Plan.ClusterId = "another"
	_, err := a.retention.ApplyRetention(t.Context(), plan)
	codeIs(t, err, connect.CodeFailedPrecondition)
	a.window(nil)
	a.want("root", "PlanRetention", "", "3 of the deletions cannot be undone")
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

func TestWhatHappensBetweenJudgementAndCommandCounts(t *testing.T) {
	for name, c := range map[string]struct {
		fn   func(trashFixture, meta.Digest)
		want string
	}{
		"push": {func(a trashFixture, _ meta.Digest) { a.push("a") }, "during the run"},
		"pull": {trashFixture.pull, "during the run"},
		"pin": {func(a trashFixture, _ meta.Digest) {
			a.want("root", "SetPin", "{'repository':'pay/app','reference':'a','ttl':'9s'}")
		}, "during the run"},
		"rules": {func(a trashFixture, _ meta.Digest) { a.rules() }, "aborted"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newTrashFixture(t)
			a.rules("* 'keepPulled':7d,'deleteAfter':0")
			d := a.push("a")
			a.days(8)
			a.beforeCommand(2, func() { c.fn(a, d) })
			a.want("root", "ApplyRetention", protojson.Format(a.plan()), c.want)
			a.is("a 1")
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

func TestALeaderIsLostDuringApplyAndUndo(t *testing.T) {
	for n := range int64(3) {
		a := newTrashFixture(t)
		a.rules("* 'deleteAfter':0")
		for i := range 12 {
			a.signed(fmt.Sprint("t", i), fmt.Sprint(i%3))
		}
		before, plan := a.state(), a.plan()
		plan.Run = a.apply(&adminv1.ApplyRetentionRequest{Plan: plan.GetPlan(), More: true}).GetRun()
		a.callWithLeaderLoss(n+1, "ApplyRetention", protojson.Format(plan))
		a.apply(plan)
		a.is("0")
		undo := fmt.Sprintf("{'run':%d}", plan.GetRun())
		a.callWithLeaderLoss(5*n+1, "Restore", undo)
		a.want("root", "Restore", undo, "!refusal")
		a.is(before)
	}
}

func TestAnAdminOfAProjectSetsOnlyItsRules(t *testing.T) {
	a := newTrashFixture(t)
	rule := func(name, pattern string) string {
		return "{'name':'" + name + "','repositories':['" + pattern + "'],'tags':['*'],'deleteAfter':0}"
	}
	a.want("root", "SetRetention", "{'policy':{'schedule':'@daily','rules':["+rule("theirs", "hidden/**")+"]}}")
	for given, code := range map[string]string{
		"'rules':[" + rule("all", "**") + "]":        "permission_denied",
		"'schedule':'@hourly'":                       "permission_denied",
		"'approveAbove':100":                         "permission_denied",
		"'rules':[" + rule("theirs", "pay/**") + "]": "invalid_argument",
		"'rules':[" + rule("ours", "pay/A") + "]":    "invalid_argument",
		"'rules':[{'name':'bare','deleteAfter':0}]":  "invalid_argument",
	} {
		a.want("lead", "SetRetention", "{'revision':1,'policy':{"+given+"}}", code)
	}
	ours := "'policy':{'rules':[" + rule("ours", "pay/**") + "]}}"
	a.want("lead", "SetRetention", "{"+ours, "aborted")
	a.want("lead", "PlanRetention", "{'repositories':'pay/**',"+ours, "'removed':'2'", "!hidden", "!theirs")
	a.want("lead", "SetRetention", "{'revision':1,"+ours)
	a.want("lead", "GetRetention", "", "ours", "!theirs")
	a.want("root", "GetRetention", "", "ours", "theirs", "@daily")
	plan := a.plan()
	plan.Plan.Repositories = "pay/**"
	a.want("lead", "ApplyRetention", protojson.Format(plan), "invalid_argument", "but lists")
}

func TestAPlanFromBeforeARecoveryIsRefused(t *testing.T) {
	a := newTrashFixture(t)
	saved := protojson.Format(a.plan())
	a.do(&metav1.Command{Kind: &metav1.Command_RaiseIncarnation{RaiseIncarnation: &metav1.RaiseIncarnation{Incarnation: 2, NodeId: "n"}}})
	a.want("root", "ApplyRetention", saved, "failed_precondition", "recovered: create a new plan")
	a.apply(a.plan())
}

func TestANameOfNoRepositoryIsNoEmptySuccess(t *testing.T) {
	a := newTrashFixture(t)
	a.push("a")
	for _, method := range []string{"PlanRetention", "ListTrash", "EmptyTrash", "ListPins"} {
		a.want("root", method, "{'repositories':'pay'}", "not_found", "'pay/**'")
	}
	for _, pattern := range []string{"pay", "pya/**"} {
		plan := a.plan()
		plan.Plan.Repositories = pattern
		if _, err := a.retention.ApplyRetention(t.Context(), plan); connect.CodeOf(err) != connect.CodeNotFound {
			t.Errorf("a run in %s: got %v", pattern, err)
		}
	}
	a.want("root", "GetRetention", "", "!runs")
	a.want("root", "PlanRetention", "{'repositories':'pay','policy':{}}", "'pay/**'") // rules may be set before their repositories exist
	a.want("root", "SetQuota", "{'project':'pya','quota':{'tags':9}}", "spelled right")
	a.want("root", "SetQuota", "{'project':'pay','quota':{'tags':99}}", "!spelled right")
}

func TestAnExceptionWithinThePlanIsCheckedAlsoOfAWiderRule(t *testing.T) {
	a := newTrashFixture(t)
	a.push("a")
	a.want("root", "PlanRetention", "{'repositories':'pay/**','policy':{'rules':[{'name':'r','repositories':['**'],'tags':['*'],'deleteAfter':0,"+
		"'exceptRepositories':['pay/app','pay/bsae','shop/**']}]}}", "exception pay/bsae", "!exception pay/app", "!exception shop")
}
