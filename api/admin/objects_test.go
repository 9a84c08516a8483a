package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// objectsOf returns a request with options, such as "'prune':true,", and objects.
func objectsOf(options string, objects ...string) string {
	return "{" + options + "'objects':[" + strings.Join(objects, ",") + "]}"
}

const pruning, takingOver, noChanges = "'prune':true,", "'takeOver':true,", "!'changes'"

func projectObject(name string) string { return "{'name':'" + name + "','project':{}}" }

func memberObject(name, role string) string {
	return "{'name':'" + name + "','member':{'role':'" + role + "'}}"
}

func ruleObject(name, who, pattern string) string {
	return "{'name':'" + name + "','accessRule':{'who':['" + who + "'],'role':'viewer','repositories':['" + pattern + "']}}"
}

func robotSecret(n byte) string {
	secret, _ := policy.NewSecret(policy.KindRobot, [32]byte{n})
	return secret
}

func robotObject(name, secret string) string {
	return "{'name':'" + name + "','robot':{'secret':{'value':'" + secret + "'}}}"
}

// accessObjects has every kind of object of access control. Objects precede those that they refer to.
var accessObjects = []string{
	memberObject("web/robot:deploy", "viewer"), memberObject("web/robot:web/ci", "viewer"), memberObject("web/group:ops", "admin"),
	"{'name':'web/releases','immutableTags':{'tags':['v*'],'move':['robot:web/ci']}}",
	"{'name':'web/ci','robot':{'role':'developer','disabled':true,'secret':{'value':'" + robotSecret(1) + "'}}}",
	ruleObject("deploy", "robot:deploy", "**"),
	"{'name':'stable','tagProtection':{'name':'ignored','repositories':['web/**'],'tags':['stable'],'delete':['group:ops']}}",
	"{'name':'ops','group':{'members':['user:root','user:dev']}}",
	robotObject("deploy", robotSecret(2)),
	"{'name':'web','project':{'description':'Shop','public':true}}",
}

func parseRequest(t *testing.T, body string) *adminv1.ApplyObjectsRequest {
	t.Helper()
	req := &adminv1.ApplyObjectsRequest{}
	if err := protojson.Unmarshal([]byte(strings.ReplaceAll(body, "'", `"`)), req); err != nil {
		t.Fatal(err)
	}
	return req
}

// objectClient calls an ObjectService without HTTP.
type objectClient struct {
	*objectService
	f *accessFixture
}

func (f *accessFixture) objectClient(ledger meta.Ledger) objectClient {
	return objectClient{newObjectService(Config{Ledger: ledger, Users: fixtureUsers, ProjectCreators: []string{policy.Everybody}}), f}
}

func (c objectClient) apply(who, body string) (*adminv1.ApplyObjectsResponse, error) {
	return c.ApplyObjects(withIdentity(c.f.t.Context(), c.f.ids[who]), parseRequest(c.f.t, body))
}

// wantProblems makes a call that must change nothing, and have problems that start with the texts: "INDEX REASON FIELD: MESSAGE".
func (f *accessFixture) wantProblems(who, body string, want ...string) (all string) {
	f.t.Helper()
	_, err := f.objectClient(hookedLedger{Ledger: f.ledger, propose: func() { f.t.Error("a command was proposed") }}).apply(who, body)
	var coded *connect.Error
	if !asConnect(err, &coded) {
		f.t.Fatalf("got %v, expected %q", err, want)
	}
	var got []string
	for _, detail := range coded.Details() {
		value, _ := detail.Value()
		problems, _ := value.(*adminv1.ObjectProblems)
		for _, p := range problems.GetProblems() {
			index := "-"
			if p.Index != nil {
				index = fmt.Sprint(p.GetIndex())
			}
			got = append(got, fmt.Sprintf("%s %s %s: %s", index, strings.TrimPrefix(p.GetReason().String(), "OBJECT_PROBLEM_REASON_"), p.GetField(), p.GetMessage()))
		}
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		f.t.Errorf("problems:\n%s\nexpected:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	return strings.Join(got, "\n")
}

func (f *accessFixture) eventsOf(action metav1.Action) (subjects []string) {
	f.t.Helper()
	err := f.ledger.View(f.t.Context(), meta.Read{}, func(v *meta.View) error {
		events, _, err := v.Events(meta.EventCursor{}, 1000)
		for _, e := range events {
			if e.GetAction() == action {
				subjects = append(subjects, e.GetActor()+" "+e.GetRepository()+" "+e.GetSubject())
			}
		}
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return subjects
}

func TestAppliedObjectsTakeEffectAndDoNotDrift(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf(dry+",", accessObjects...), "OBJECT_ACTION_CREATE", "!pontoonrobot")
	f.want("root", "ListObjects", "{'source':'default'}", "!'objects'")
	f.want("root", "ApplyObjects", objectsOf("", accessObjects...), "'source':'default'", "!pontoonrobot", "creates one): ci, hidden'")
	f.wantAccess("user:dev", "administer", "web/app", allowed)
	f.wantAccess("anonymous", "pull", "web/app", allowed)
	f.want("root", "ListProjectMembers", "{'project':'web'}", "!'subject':'user:root'")
	f.want("root", "ListRobots", "{'name':'web/ci'}", "'disabled':true", "'state':'active'")
	f.want("root", "GetPolicy", "", "'revision':'2'")
	f.want("root", "ApplyObjects", objectsOf(pruning, accessObjects...), noChanges, "'unchanged':10")
	f.want("root", "ApplyObjects", with("'prune':true", f.want("root", "ListObjects", "{'source':'default'}")), noChanges, "'unchanged':10")
	if got := f.eventsOf(metav1.Action_ACTION_SET_MEMBER); !slices.Contains(got, "user:root web/** group:ops admin") {
		t.Errorf("events of members: %q", got)
	}

	f.want("dev", "SetProjectMember", member("web", "robot:deploy", "maintainer"))
	f.want("root", "ApplyObjects", objectsOf("", accessObjects...), "OBJECT_ACTION_UPDATE", "'fields':['role']", "'role':'maintainer'", "'unchanged':9")
	f.want("root", "ApplyObjects", objectsOf(pruning, projectObject("other")), "OBJECT_ACTION_DELETE", "!'kept'")
	f.want("root", "ListObjects", "", "!web", "!deploy", "!ops", "other")
}

func TestListedObjectsRecreateARegistry(t *testing.T) {
	f, empty := newAccessFixture(t), &accessFixture{fixture: newSnapshotFixture(t), t: t, placeholders: strings.NewReplacer()}
	empty.serve(func(*Config) {})
	f.want("root", "ApplyObjects", objectsOf("", accessObjects...))
	listed := f.want("root", "ListObjects", "")
	f.want("root", "ApplyObjects", with("'takeOver':true", listed), "OBJECT_ACTION_TAKE_OVER", "!OBJECT_ACTION_UPDATE", "!OBJECT_ACTION_CREATE")
	listed = f.want("root", "ListObjects", "", "'initialRule':{'removed':true}")
	empty.want("socket", "ApplyObjects", listed, "invalid_argument", "supply its value")
	supplied := strings.Replace(listed, "'stored':true", "'value':'"+robotSecret(2)+"'", 1)
	empty.want("socket", "ApplyObjects", strings.Replace(supplied, "'stored':true", "'value':'"+robotSecret(1)+"'", 1))
	if got := empty.want("socket", "ListObjects", ""); got != listed {
		t.Errorf("the copy has\n%s\nexpected\n%s", got, listed)
	}
	empty.wantAccess("user:clerk", "push", "any/app", notAllowed)

	var paged []string
	for token := ""; len(paged) == 0 || token != ""; {
		page := f.want("root", "ListObjects", "{'pageSize':3,'pageToken':'"+token+"'}")
		token = valueIn(page, "nextPageToken")
		paged = append(paged, page[len("{'objects':["):strings.LastIndex(page, "]")])
	}
	if got := objectsOf("", paged...); got != listed {
		t.Errorf("the pages have\n%s\nexpected\n%s", got, listed)
	}
	f.want("root", "ListObjects", "{'kinds':['OBJECT_KIND_ROBOT'],'name':'deploy'}", "'robot':", "!accessRule", "!web/ci")
	f.want("root", "ListObjects", "{'project':'web'}", "web/ci", "stable", "!'name':'deploy'")
	f.want("auditor", "ListObjects", "", "'stored':true", "!fingerprint")
}

func TestInvalidInputChangesNothing(t *testing.T) {
	f, good := newAccessFixture(t), projectObject("web")
	f.wantProblems("root", objectsOf("", good, memberObject("web/user:dev", "owner"), memberObject("user:dev", "admin"), good, "{'name':'x'}",
		robotObject("web/ci", "hunter2"), ruleObject("r", "user:dev", "Upper/**"), "{'name':'ci','robot':{'role':'viewer'}}", memberObject("web/user:"+robotSecret(1), "viewer")),
		"1 INVALID role: got", "2 INVALID name:", "3 INVALID name: an earlier", "4 INVALID : has no kind", "5 INVALID secret: expected a random", "6 INVALID repositories:",
		"7 INVALID role: only", "8 INVALID name: got a secret")
	f.wantProblems("root", objectsOf("", good, ruleObject("r", "robot:typo", "**")), "1 INVALID who: robot:typo does not exist")
	f.wantProblems("root", objectsOf("", good, memberObject("typo/user:dev", "viewer"), memberObject("web/robot:typo", "viewer")),
		"1 INVALID : project typo: not found: add it to the input", "2 DENIED : robot:typo does not exist")
	f.wantProblems("root", objectsOf("", good, ruleObject("a", "user:dev", "**"), "{'name':'g','group':{}}", ruleObject("b", "group:g", "**")), "3 INVALID")
	f.wantProblems("root", objectsOf("", good, robotObject("web/a", robotSecret(1)), robotObject("b", robotSecret(1))), "2 INVALID secret: the robot web/a has the same")
	tooMany := []string{good}
	for i := range 201 {
		tooMany = append(tooMany, robotObject(fmt.Sprintf("web/r%03d", i), ""))
	}
	f.wantProblems("root", objectsOf("", tooMany...), "201 INVALID : project web: a project may have 200 robots")
	f.want("root", "ApplyObjects", objectsOf(pruning), "invalid_argument", "no objects")
	f.want("root", "ApplyObjects", objectsOf("'source':'Git',", good), "invalid_argument", "source: got")
	f.serve(func(c *Config) { c.Ledger = oldVersionLedger(t) })
	f.want("socket", "ApplyObjects", objectsOf(dry+",", good), "failed_precondition", "command version 10", "finalize")
	f.want("socket", "ListObjects", "")
}

func TestTakingOverNeedsAFlag(t *testing.T) {
	f, guest := newAccessFixture(t), memberObject("pay/user:guest", "viewer")
	deletion := "'deletions':[{'kind':'OBJECT_KIND_MEMBER','name':'pay/user:guest'}],"
	f.want("lead", "SetProjectMember", member("pay", "user:guest", "viewer"))
	f.wantProblems("root", objectsOf("", guest), "0 NOT_MANAGED : already exists, and no source")
	f.wantProblems("root", objectsOf("'createOnly':true,"+takingOver, guest), "0 EXISTS name:")
	f.want("root", "ApplyObjects", objectsOf(takingOver, guest), "OBJECT_ACTION_TAKE_OVER")
	if got := f.eventsOf(metav1.Action_ACTION_TAKE_OVER_OBJECT); !slices.Equal(got, []string{`user:root pay/** member "pay/user:guest" from no source to default`}) {
		t.Errorf("events: %q", got)
	}
	f.wantProblems("lead", objectsOf("", guest), "0 NOT_MANAGED : is managed by the source default: take it over to let the source pay/default")
	f.wantProblems("root", objectsOf("'source':'other',"+deletion), "- NOT_MANAGED")
	f.want("root", "ApplyObjects", objectsOf(deletion), "OBJECT_ACTION_DELETE")
	f.want("root", "ApplyObjects", objectsOf(deletion), noChanges)
}

func TestPruningKeepsWhatATeamLeadAdded(t *testing.T) {
	f, other := newAccessFixture(t), projectObject("other")
	files := []string{other, projectObject("web"), memberObject("web/user:lead", "admin"), "{'name':'ops','group':{'members':['user:dev']}}"}
	f.want("root", "ApplyObjects", objectsOf("", append(files, memberObject("web/user:again", "viewer"), memberObject("web/user:old", "viewer"))...))
	f.want("lead", "SetProjectMember", member("web", "group:ops", "developer"))
	f.want("lead", "CreateRobot", "{'name':'web/by-hand','role':'viewer'}")
	f.want("lead", "CreateRobot", "{'name':'in-policy','role':'viewer','repositories':['web/**']}")
	f.want("lead", "ApplyObjects", objectsOf(pruning, memberObject("web/user:applied", "viewer"), robotObject("web/applied", robotSecret(1)), ruleObject("web/own", "user:dev", "web/app")))
	f.want("lead", "RemoveProjectMember", member("web", "user:again", ""))
	f.want("lead", "SetProjectMember", member("web", "user:again", "viewer"))
	leads := []string{"web/group:ops", "web/by-hand", "'in-policy'", "robot-in-policy", "web/user:applied", "web/applied", "web/own", "web/user:again"}

	f.want("root", "ApplyObjects", objectsOf(pruning, files...), "web/user:old", "!'kept'")
	f.want("root", "ListObjects", "", append(leads, "!web/user:old")...)
	f.want("lead", "ApplyObjects", objectsOf(pruning, memberObject("pay/user:guest", "viewer")), "!OBJECT_ACTION_DELETE")
	f.want("root", "ApplyObjects", objectsOf(pruning, other), "'kept'", "still used by", "web/by-hand", "'name':'ops'")
	f.want("root", "ListObjects", "", append(leads, "'name':'web'", "'name':'ops'", "!web/user:lead")...)
	f.wantProblems("root", "{'deletions':[{'kind':'OBJECT_KIND_PROJECT','name':'web'}]}", "- IN_USE : cannot be deleted: it is still used by")
}

func TestPruningKeepsImagesAndAdmins(t *testing.T) {
	f, web, admin := newAccessFixture(t), projectObject("web"), memberObject("web/user:dev", "admin")
	robot, rule := robotObject("deploy", ""), ruleObject("deploy", "robot:deploy", "**")
	f.want("root", "ApplyObjects", objectsOf("", web, admin, robot, rule))
	f.put(t, "web/app", "w", nil, "", "v1")
	f.wantProblems("root", objectsOf(pruning, web, admin, rule), `2 INVALID : uses the robot "deploy", which would be deleted`)
	f.wantProblems("root", objectsOf(pruning, web), "- INVALID : user:dev is the last admin")
	f.want("root", "ApplyObjects", objectsOf(pruning, web, memberObject("web/user:lead", "admin")))
	f.want("root", "ApplyObjects", objectsOf(pruning, projectObject("other")), "'kept'", "is not empty")
	f.want("root", "GetProject", "{'project':'web'}")

	lockout := "'deletions':[{'kind':'OBJECT_KIND_ACCESS_RULE','name':'root'}]," + takingOver
	f.want("root", "ApplyObjects", objectsOf(lockout), "failed_precondition", "no admin of **")
	f.want("root", "ApplyObjects", objectsOf(lockout+"'force':true,"), "OBJECT_ACTION_DELETE")
}

func TestProjectAdminLearnsNothingAboutOtherProjects(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf("", projectObject("hidden"), memberObject("hidden/user:dev", "viewer"), robotObject("hidden/ci", robotSecret(1)),
		"{'name':'pay/fixed','immutableTags':{'tags':['v*'],'move':['nobody']}}"))
	for _, pair := range [][2]string{
		{memberObject("hidden/user:dev", "viewer"), memberObject("absent/user:dev", "viewer")},
		{robotObject("hidden/ci", robotSecret(1)), robotObject("hidden/ci", robotSecret(2))},
		{robotObject("hidden", ""), robotObject("absent", "")},
		{ruleObject("hidden", "user:dev", "pay/**"), ruleObject("absent", "user:dev", "pay/**")},
		{"{'name':'hidden','group':{'members':['user:auditor']}}", "{'name':'absent','group':{}}"},
	} {
		if a, b := f.wantProblems("lead", objectsOf(takingOver, pair[0]), "0 DENIED"), f.wantProblems("lead", objectsOf(takingOver, pair[1]), "0 DENIED"); a != b {
			t.Errorf("the errors differ:\n%s\n%s", a, b)
		}
	}
	f.wantProblems("lead", objectsOf("", ruleObject("pay/a", "robot:hidden", "pay/**"), ruleObject("pay/b", "robot:absent", "pay/**")),
		"0 INVALID who: robot:hidden does not exist, or", "1 INVALID who: robot:absent does not exist, or")
	f.want("lead", "ApplyObjects", "{'takeOver':true,'deletions':[{'kind':'OBJECT_KIND_PROJECT','name':'hidden'}]}", noChanges)
	f.wantProblems("lead", objectsOf("'source':'hidden/default',", memberObject("pay/user:dev", "viewer")), "0 INVALID : does not belong to the project hidden")
	f.wantProblems("lead", objectsOf(takingOver, "{'name':'pay/fixed','immutableTags':{'tags':['x'],'move':['nobody']}}"), "0 DENIED")
	own := f.want("lead", "ListObjects", "", "pay/fixed", "'name':'ci'", "!hidden")
	f.want("lead", "ApplyObjects", with("'takeOver':true", own), "'source':'pay/default'", "!pay/fixed")
	f.want("lead", "ApplyObjects", with("'prune':true", own), noChanges)
}

func TestChangedRobotSecretIsDetected(t *testing.T) {
	for _, name := range []string{"deploy", "pay/deploy"} {
		f, first, second := newAccessFixture(t), objectsOf("", robotObject(name, robotSecret(1))), objectsOf("", robotObject(name, robotSecret(2)))
		before := valueIn(f.want("root", "ApplyObjects", first), "fingerprint")
		f.want("root", "ApplyObjects", objectsOf("", "{'name':'"+name+"','robot':{}}"), noChanges)
		f.want("root", "ApplyObjects", second, "'fields':['secret']")
		f.want("root", "ListObjects", "{'name':'"+name+"'}", "fingerprint", "!"+before)
		f.want("root", "ListRobots", "{'name':'"+name+"'}", "'state':'revoked'", "'state':'active'")
		f.wantProblems("root", first, "0 INVALID secret: was revoked")
		f.want("root", "DisableSubject", "{'subject':'robot:"+name+"'}")
		f.want("root", "ApplyObjects", second, noChanges)
		f.want("root", "ApplyObjects", objectsOf("", robotObject(name, "")), "'fields':['secret']")
		f.want("root", "ListRobots", "{'name':'"+name+"'}", "!'state':'active'")
	}
}

func TestImpliedRobotsAreManaged(t *testing.T) {
	f, options := newAccessFixture(t), "'implyRobots':true,"+pruning
	rules := []string{ruleObject("a", "robot:new", "**"), ruleObject("b", "robot:ci", "**")}
	f.want("root", "ApplyObjects", objectsOf(options, rules...), "OBJECT_KIND_ROBOT")
	f.want("root", "ApplyObjects", objectsOf(options, rules...), noChanges)
	f.want("root", "ApplyObjects", objectsOf(options, projectObject("web")))
	f.want("root", "ListRobots", "", "'name':'ci'", "!'name':'new'")
}

func TestOnlyTheConfirmedPlanIsApplied(t *testing.T) {
	f, guest := newAccessFixture(t), memberObject("pay/user:guest", "viewer")
	f.want("root", "ApplyObjects", objectsOf("", guest))
	confirmed := func() string {
		return objectsOf("'plan':'"+valueIn(f.want("root", "ApplyObjects", objectsOf(dry+",", guest, ruleObject("r", "user:dev", "**"))), "plan")+"',", guest, ruleObject("r", "user:dev", "**"))
	}
	request := confirmed()
	f.want("lead", "SetProjectMember", member("pay", "user:guest", "admin"))
	f.want("root", "ApplyObjects", request, "aborted", "changed since the preview")

	request = confirmed()
	unrelated := sync.OnceFunc(func() { f.want("root", "CreateRobot", "{'name':'unrelated'}") })
	if res, err := f.objectClient(hookedLedger{Ledger: f.ledger, propose: unrelated}).apply("root", request); err != nil || len(res.GetChanges()) != 2 {
		t.Errorf("with an unrelated change of the rules: %v, %v", res, err)
	}
	f.want("root", "ListObjects", "", "unrelated")

	byHand := sync.OnceFunc(func() { f.want("lead", "SetProjectMember", member("pay", "user:new", "admin")) })
	if _, err := f.objectClient(hookedLedger{Ledger: f.ledger, propose: byHand}).apply("root", objectsOf("", memberObject("pay/user:new", "viewer"))); err == nil || !strings.Contains(err.Error(), "take it over") {
		t.Errorf("with an object that was created after the planning: %v", err)
	}
}

// interruptedLedger accepts a number of commands, and then fails.
type interruptedLedger struct {
	meta.Ledger
	left int
}

func (l *interruptedLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if l.left--; l.left < 0 {
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no leader")
	}
	return l.Ledger.Propose(ctx, c)
}

func TestRepeatingCompletesAnInterruptedApply(t *testing.T) {
	for who, requests := range map[string][2]string{
		"root": {objectsOf("", projectObject("old"), memberObject("old/user:dev", "admin"), robotObject("pay/old", ""), robotObject("deploy", robotSecret(9))), objectsOf(pruning, accessObjects...)},
		"lead": {objectsOf("", robotObject("pay/old", "")), objectsOf(pruning, projectObject("own"), memberObject("own/user:lead", "admin"), robotObject("own/ci", robotSecret(1)), robotObject("pay/new", ""))},
	} {
		var results []string
		for steps, complete := 0, false; !complete; steps++ {
			f := newAccessFixture(t)
			f.want(who, "ApplyObjects", requests[0])
			client := f.objectClient(&interruptedLedger{f.ledger, steps})
			client.objectsPerCommand = 1
			_, err := client.apply(who, requests[1])
			if complete = err == nil; !complete && meta.KindOf(err) != metav1.Kind_KIND_UNAVAILABLE {
				t.Fatalf("%s, %d steps: %v", who, steps, err)
			}
			if res, err := f.objectClient(f.ledger).apply(who, requests[1]); err != nil || complete != (len(res.GetChanges()) == 0) {
				t.Fatalf("%s, repeated after %d steps: %v, %v", who, steps, res, err)
			}
			results = append(results, f.want("root", "ListObjects", "", "!old"))
		}
		if len(results) < 5 || len(distinct(results)) != 1 {
			t.Errorf("%s: %d interruptions led to these states:\n%s", who, len(results), strings.Join(distinct(results), "\n"))
		}
	}
}

func TestUserCreatesAndDeletesAFirstProject(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.ProjectCreators, c.Audit = []string{"user:dev"}, nil })
	f.want("lead", "ApplyObjects", objectsOf("", projectObject("own")), "permission_denied", "projects.creators")
	f.want("dev", "ListObjects", "", "!objects")
	f.wantProblems("dev", objectsOf("", memberObject("pay/user:dev", "admin")), "0 DENIED")
	f.want("dev", "ApplyObjects", objectsOf("", projectObject("own"), robotObject("own/ci", "")), "'source':'own/default'")
	f.want("dev", "ApplyObjects", "{'deletions':[{'kind':'OBJECT_KIND_PROJECT','name':'own'},{'kind':'OBJECT_KIND_ROBOT','name':'own/ci'}]}", "OBJECT_ACTION_DELETE")
	f.wantProblems("dev", objectsOf("", projectObject("own"), projectObject("hidden")), "1 INVALID : project hidden: this name is taken")
}

func TestParallelCallersShareTheAccessPolicy(t *testing.T) {
	const callers = 50
	f := newAccessFixture(t)
	// Every caller plans before any of them writes.
	var planned, done sync.WaitGroup
	planned.Add(callers)
	turns := make(chan struct{}, callers)
	ledger := hookedLedger{Ledger: f.ledger, propose: func() {
		select {
		case turns <- struct{}{}:
			planned.Done()
			planned.Wait()
		default:
		}
	}}
	nodes := []objectClient{f.objectClient(ledger), f.objectClient(ledger), f.objectClient(ledger)}
	for i := range callers {
		done.Go(func() {
			if _, err := nodes[i%len(nodes)].apply("root", objectsOf("'createOnly':true,", ruleObject(fmt.Sprint("parallel-", i), "user:dev", "**"))); err != nil {
				t.Errorf("caller %d: %v", i, err)
			}
		})
	}
	done.Wait()
	if got := strings.Count(f.want("root", "ListObjects", "{'source':'default'}"), "parallel-"); got != callers {
		t.Errorf("got %d rules", got)
	}
}

func TestAccessFileKeepsWhatATeamLeadAdded(t *testing.T) {
	f := newAccessFixture(t)
	file := func(options, robots string, rules string) string {
		return "{" + options + "'sections':['rules','protect','robots'],'policy':{'groups':[],'robots':[" + robots + "],'rules':[" + rules + "]}}"
	}
	const keep, robots = "'keepDelegatedAfter':0,", "{'name':'ci'},{'name':'hidden'}"
	f.want("root", "GetPolicy", "", "!delegatedRevision")
	f.want("lead", "CreateRobot", "{'name':'seen','role':'viewer','repositories':['pay/**']}")
	f.want("root", "GetPolicy", "", "'delegatedRevision':'2'")
	f.want("lead", "CreateRobot", "{'name':'later','role':'viewer','repositories':['pay/**']}")
	f.want("lead", "ApplyPolicy", "{'sections':['protect'],'policy':{'protections':[{'name':'own','repositories':['pay/**'],'tags':['v*'],'move':['robot:ci']}]}}")
	f.want("root", "ApplyPolicy", file(keep, robots, fixtureRules), "!'applied'", "robot later, robot seen, rule robot-later, rule robot-seen, protection own")

	f.want("root", "CreateRobot", "{'name':'operator','role':'viewer','repositories':['pay/**']}")
	f.want("root", "ApplyPolicy", file("'keepDelegatedAfter':2,", "{'name':'hidden'}", strings.Replace(fixtureRules, "robot:ci", "user:dev", 1)))
	f.want("root", "GetPolicy", "", "robot-later", "'move':['nobody']", "!seen", "!operator", "!robot:ci")
	f.want("root", "ApplyPolicy", file("", robots, fixtureRules))
	f.want("root", "GetPolicy", "", "!later", "!'own'", "!delegatedRevision")
}
