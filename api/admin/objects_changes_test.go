package admin

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAccessFileTakesOverTheEntriesThatItLists(t *testing.T) {
	const rule = ",{'name':'robot-bot','who':['robot:bot'],'role':'viewer','repositories':['pay/**']}"
	file := func(options, robot, rule string) string {
		return "{" + options + ",'sections':['rules','robots'],'policy':{'robots':[{'name':'ci'},{'name':'hidden'}" + robot + "],'rules':[" + fixtureRules + rule + "]}}"
	}
	const byHand, printed = "'keepDelegatedAfter':0", "'keepDelegatedAfter':2"
	f := newAccessFixture(t)
	f.want("lead", "CreateRobot", "{'name':'bot','role':'viewer','repositories':['pay/**']}")
	f.want("root", "ApplyPolicy", file(printed, ",{'name':'bot'}", rule), "!takes over")
	f.want("root", "ApplyPolicy", file(byHand+","+dry, ",{'name':'bot'}", rule), "takes over")
	f.want("root", "ApplyPolicy", file(byHand, "", ""), "are kept", "!'applied'")

	f.want("root", "ApplyPolicy", file(byHand, ",{'name':'bot'}", rule), "takes over")
	f.want("root", "ApplyPolicy", file(byHand, "", ""), "!are kept", "'applied':true")
	f.want("root", "GetPolicy", "", "!robot-bot", "!'name':'bot'")
}

func TestPreviewShowsNoHiddenObject(t *testing.T) {
	f := newAccessFixture(t)
	rule := func(rest string) string {
		return "{'name':'pay/keep','retentionRule':{'rule':{'tags':['*'],'keepAlways':true" + rest + "}}}"
	}
	f.want("root", "ApplyObjects", objectsOf("'source':'pay/default',", rule(",'exceptRepositories':['hidden/app']")))
	f.wantProblems("lead", objectsOf(dry+","+takingOver, rule("")), "0 DENIED")
	f.want("lead", "ApplyObjects", objectsOf(dry+","+pruning, memberObject("pay/user:dev", "viewer")), "OBJECT_ACTION_CREATE", "!hidden/app", "!pay/keep")
}

func TestPruningKeepsWhatIsAddedAfterThePlanning(t *testing.T) {
	for _, added := range []string{
		memberObject("web/user:dev", "viewer"), robotObject("web/ci", ""), ruleObject("web/own", "user:dev", "web/app"),
		"{'name':'web/v','immutableTags':{'tags':['v*'],'move':['nobody']}}", "{'name':'web','retentionSchedule':{'approveAbove':5}}",
		"{'name':'web/sound','vulnerabilityRule':{'severity':'SEVERITY_LOW'}}", "{'name':'web','quota':{'tags':5}}",
	} {
		f := newAccessFixture(t)
		f.want("root", "ApplyObjects", objectsOf("", projectObject("web"), memberObject("web/user:lead", "admin"), robotObject("web/old", "")))
		add := sync.OnceFunc(func() { f.want("root", "ApplyObjects", objectsOf("'source':'team',", added), "OBJECT_ACTION_CREATE") })
		client := objectClient{newObjectService(Config{Ledger: hookedLedger{Ledger: f.ledger, propose: add}, Users: fixtureUsers, Signatures: &Signatures{}}), f}
		if res, err := client.apply("root", objectsOf(pruning, projectObject("other"))); err != nil || len(res.GetKept()) != 1 {
			t.Errorf("%s: %v, %v", added, res, err)
		}
		f.want("root", "ListObjects", "{'project':'web'}", "'source':'team'", "!web/old")
	}
}

func TestPruningWarnsOfAccessThatRemains(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyObjects", objectsOf("", "{'name':'web','project':{'public':true}}", robotObject("web/ci", robotSecret(1))))
	f.want("root", "SetProjectMember", member("web", "robot:web/ci", "viewer"))
	f.want("root", "SetProjectMember", member("web", "user:lead", "admin"))
	f.want("lead", "ApplyObjects", objectsOf(pruning, memberObject("web/user:dev", "viewer"), memberObject("pay/user:dev", "viewer")), "!not pruned")
	f.want("lead", "ApplyObjects", objectsOf(pruning, memberObject("pay/user:dev", "viewer")), "no object in them: web'")
	f.want("root", "ApplyObjects", objectsOf(pruning, projectObject("other")), "web/ci is kept, and can still log in", "web is kept, and stays public", "!not pruned")
}

func TestRenamedRobotKeepsItsSecret(t *testing.T) {
	f := newAccessFixture(t)
	for _, name := range []string{"pay/a", "pay/b", "web/b", "top", "pay/a"} {
		project, _ := splitObjectName(name)
		objects := []string{robotObject(name, robotSecret(1)), memberObject("pay/robot:"+name, "viewer")}
		if project == "web" {
			objects = append(objects, projectObject("web"))
		}
		f.want("root", "ApplyObjects", objectsOf(pruning, objects...), "OBJECT_ACTION_CREATE", "!'kept'")
		f.want("root", "ApplyObjects", objectsOf(pruning, objects...), noChanges)
	}
	f.wantProblems("root", objectsOf("", robotObject("pay/b", robotSecret(1))), "0 INVALID secret: another robot")
}

func TestRobotChangesItsOwnSecretLast(t *testing.T) {
	f, rule := newAccessFixture(t), "{'name':'git','accessRule':{'who':['robot:git'],'role':'admin','repositories':['**']}}"
	f.want("root", "ApplyObjects", objectsOf("", robotObject("git", robotSecret(1)), rule, projectObject("old")))
	err := f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		secret, err := v.Access().Secret("robot:git", secretID(robotSecret(1)))
		f.ids["git"] = policy.Identity{Subject: "robot:git", Method: "robot", Secret: secretID(robotSecret(1)), Issued: secret.GetCreated().GetIndex()}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	request := objectsOf(pruning, robotObject("git", robotSecret(2)), rule, "{'name':'pay','quota':{'tags':5}}")
	f.want("git", "ApplyObjects", request, "'fields':['secret']", "OBJECT_ACTION_CREATE", "OBJECT_ACTION_DELETE")
	f.want("git", "ApplyObjects", request, "unauthenticated")
	f.want("root", "ApplyObjects", request, noChanges)
}

func TestSecretThatARotationReplacedIsReported(t *testing.T) {
	f, request := newAccessFixture(t), objectsOf("", robotObject("deploy", robotSecret(1)))
	f.want("root", "ApplyObjects", request)
	newest := valueIn(f.want("root", "RotateRobot", "{'name':'deploy','overlap':'86400s'}"), "secret")
	f.wantProblems("root", request, "0 INVALID secret: was replaced by a rotation")
	f.want("root", "ApplyObjects", objectsOf("", robotObject("deploy", newest)), noChanges)
}

func TestAllObjectsThatNeedATakeOverAreReported(t *testing.T) {
	f, objects := newAccessFixture(t), []string{projectObject("web"), memberObject("web/user:dev", "viewer")}
	f.want("root", "ApplyObjects", objectsOf("", objects...))
	f.wantProblems("root", objectsOf("'source':'other',", objects...), "0 NOT_MANAGED", "1 NOT_MANAGED")
	f.wantProblems("root", objectsOf("", projectObject("Bad")), "0 INVALID name: got")
}

func TestErrorSaysThatSomeChangesWereMade(t *testing.T) {
	f, proposals := newAccessFixture(t), 0
	client := f.objectClient(hookedLedger{Ledger: f.ledger, propose: func() {
		if proposals++; proposals == 2 {
			f.want("lead", "SetProjectMember", member("pay", "user:dev", "admin"))
		}
	}})
	client.objectsPerCommand = 1
	_, err := client.apply("root", objectsOf("", projectObject("web"), memberObject("pay/user:dev", "viewer")))
	if text := fmt.Sprint(err); !strings.HasPrefix(text, "only a part") || !strings.Contains(text, "take it over") {
		t.Errorf("got %v", err)
	}
}

// recordingLedger records the objects and steps of each ChangeObjects command.
type recordingLedger struct {
	meta.Ledger
	sizes []string
}

func (l *recordingLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	objects := 0
	for _, step := range c.GetChangeObjects().GetSteps() {
		objects += len(step.GetClaims())
	}
	l.sizes = append(l.sizes, fmt.Sprintf("%d in %d", objects, len(c.GetChangeObjects().GetSteps())))
	return l.Ledger.Propose(ctx, c)
}

func TestMembersAreWrittenInLimitedBatches(t *testing.T) {
	f := newAccessFixture(t)
	var members []string
	for i := range 250 {
		members = append(members, memberObject(fmt.Sprintf("pay/user:u%03d", i), "viewer"))
	}
	f.wantProblems("lead", objectsOf("", append(members, memberObject("pay/robot:typo", "viewer"))...), "250 DENIED")
	ledger := &recordingLedger{Ledger: f.ledger}
	for _, request := range []string{objectsOf("", members...), objectsOf(pruning, members[:100]...)} {
		if _, err := f.objectClient(ledger).apply("lead", request); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := strings.Join(ledger.sizes, ", "), "100 in 1, 100 in 1, 50 in 1, 100 in 1, 50 in 1"; got != want {
		t.Errorf("got %s, expected %s", got, want)
	}
	if set, removed := f.eventsOf(metav1.Action_ACTION_SET_MEMBER), f.eventsOf(metav1.Action_ACTION_REMOVE_MEMBER); len(set) != 250 || len(removed) != 150 {
		t.Errorf("got events of %d added and %d removed members", len(set), len(removed))
	}
}
