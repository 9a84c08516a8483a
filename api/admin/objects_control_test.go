package admin

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const releasesObject = "{'name':'pay/releases','immutableTags':{'tags':['v*'],'move':['nobody']}}"

const stableObject = "{'name':'pay/stable','tagProtection':{'repositories':['pay/api'],'tags':['stable'],'move':['robot:ci']}}"

// ruleDeletions are requests that delete releasesObject and stableObject.
var ruleDeletions = []string{
	"{'takeOver':true,'deletions':[{'kind':'OBJECT_KIND_IMMUTABLE_TAGS','name':'pay/releases'}]}",
	"{'takeOver':true,'deletions':[{'kind':'OBJECT_KIND_TAG_PROTECTION','name':'pay/stable'}]}",
}

func expiringRobot(secret byte, year string) string {
	return "{'name':'pay/ci','robot':{'secret':{'value':'" + robotSecret(secret) + "'},'secretExpires':'" + year + "-01-01T00:00:00Z'}}"
}

func TestListedObjectsKeepTheirOwnersAndExpiry(t *testing.T) {
	f := newAccessFixture(t)
	rebuilt := &accessFixture{fixture: newSnapshotFixture(t), t: t, placeholders: strings.NewReplacer(), ids: f.ids}
	rebuilt.serve(func(*Config) {})
	f.want("lead", "ApplyObjects", objectsOf("", releasesObject, stableObject, robotObject("pay/off", ""), robotObject("pay/locked", "")))
	f.want("lead", "CreateRobot", "{'name':'pay/ci','role':'viewer','lifetime':'86400s'}")
	f.want("lead", "DisableSubject", "{'subject':'robot:pay/off'}")
	f.want("root", "DisableSubject", "{'subject':'robot:pay/locked'}")
	f.want("root", "ApplyObjects", objectsOf("", robotObject("shared", "")))
	f.want("lead", "ApplyObjects", objectsOf("", ruleObject("pay/shared", "robot:shared", "pay/**")))
	listed := f.want("root", "ListObjects", "", "secretExpires")
	request := strings.Replace(listed, "'stored':true", "'value':'"+robotSecret(1)+"'", 1)

	rebuilt.want("socket", "ApplyObjects", request)
	rebuilt.want("socket", "ApplyObjects", request, noChanges)
	rebuilt.want("root", "ListRobots", "{'name':'pay/ci'}", "'expires':'"+valueIn(listed, "secretExpires"))
	for _, registry := range []*accessFixture{f, rebuilt} {
		registry.want("lead", "DisableSubject", "{'enable':true,'subject':'robot:pay/off'}")
		registry.want("lead", "DisableSubject", "{'enable':true,'subject':'robot:pay/locked'}", "permission_denied")
		registry.want("lead", "DisableSubject", "{'subject':'robot:ci'}")
		registry.want("lead", "DisableSubject", "{'subject':'robot:shared'}", "permission_denied")
		for _, deletion := range ruleDeletions {
			registry.want("lead", "ApplyObjects", deletion, "OBJECT_ACTION_DELETE")
		}
	}
}

func TestTakingOverAProtectionChangesItsOwner(t *testing.T) {
	f := newAccessFixture(t)
	f.want("lead", "ApplyObjects", objectsOf("", releasesObject, stableObject))
	f.wantProblems("lead", objectsOf("", with("'owner':['**']", releasesObject)), "0 DENIED")
	f.wantProblems("root", objectsOf(takingOver, with("'owner':['hidden/**']", stableObject)), "0 INVALID owner: expected a pattern")
	f.wantProblems("root", objectsOf("", with("'owner':['**']", projectObject("web"))), "0 INVALID owner: only")
	f.want("root", "ApplyObjects", objectsOf(takingOver, releasesObject, stableObject))
	f.want("root", "ApplyObjects", objectsOf("", releasesObject, stableObject), noChanges)
	for _, deletion := range ruleDeletions {
		f.wantProblems("lead", deletion, "- DENIED")
	}
}

func TestAnotherOwnerNeedsAFinalizedUpgrade(t *testing.T) {
	f, _ := newVersion10Fixture(t)
	f.want("socket", "ApplyObjects", objectsOf("", projectObject("pay"), releasesObject, expiringRobot(1, "2100")))
	f.want("socket", "ApplyObjects", objectsOf("", with("'owner':['pay/**']", releasesObject)), "failed_precondition", "finalize")
}

func TestTheExpiryOfARobotSecretIsApplied(t *testing.T) {
	f := newAccessFixture(t)
	f.want("lead", "ApplyObjects", objectsOf("", expiringRobot(1, "2001")), "has expired", "!'stored'")
	f.want("lead", "ApplyObjects", objectsOf("", expiringRobot(1, "2001")), noChanges)
	f.want("lead", "ApplyObjects", objectsOf("", expiringRobot(1, "2100")))
	f.want("lead", "ApplyObjects", objectsOf("", robotObject("pay/ci", robotSecret(1))), noChanges)
	f.want("lead", "ApplyObjects", objectsOf("", expiringRobot(1, "2101")), "'fields':['secret_expires']")
	f.want("lead", "ListRobots", "{'name':'pay/ci'}", "'expires':'2101-")
	f.wantProblems("lead", objectsOf("", expiringRobot(2, "2001")), "0 INVALID secret_expires: is in the past")
	f.wantProblems("lead", objectsOf("", expiringRobot(2, "9999")), "0 INVALID secret_expires: expected")
	f.want("lead", "ApplyObjects", objectsOf("", robotObject("pay/ci", robotSecret(2))))
	f.want("lead", "ListObjects", "", "!secretExpires")
}

// newVersion10Fixture has version 10, and the project pay with the admin lead.
func newVersion10Fixture(t *testing.T) (*accessFixture, *meta.Solo) {
	f := newAccessFixture(t)
	ledger := ledgerOfVersion(t, 10).(*meta.Solo)
	if err := ledger.Configure(t.Context(), meta.DefaultSettings()); err != nil {
		t.Fatal(err)
	}
	f.serve(func(c *Config) { c.Ledger = ledger })
	f.want("socket", "ApplyObjects", objectsOf("", projectObject("pay"), memberObject("pay/user:lead", "admin")))
	return f, ledger
}

func TestAnExportSuitsThePreviousReleaseUntilFinalization(t *testing.T) {
	f, _ := newVersion10Fixture(t)
	f.want("lead", "ApplyObjects", objectsOf("", releasesObject, expiringRobot(1, "2100")))
	f.want("lead", "DisableSubject", "{'subject':'robot:pay/ci'}")
	f.want("socket", "ListObjects", "", "pay/releases", "!'owner':['", "!'ownerMayEnable':true", "!'secretExpires':'")
}

func TestAProtectionThatWasTakenOverDoesNotDriftAfterAnUpgrade(t *testing.T) {
	f, ledger := newVersion10Fixture(t)
	stable := strings.Replace(stableObject, "robot:ci", "nobody", 1)
	f.want("lead", "ApplyObjects", objectsOf("", releasesObject, stable))
	f.want("socket", "FinalizeUpgrade", "{'dryRun':true}", "!reassigns")
	f.want("socket", "ApplyObjects", objectsOf(takingOver, releasesObject, stable))
	f.want("socket", "FinalizeUpgrade", "{'dryRun':true}", "reassigns", "pay/releases", "pay/stable", "take them over")
	raise := &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: meta.NewestVersion}}
	if _, err := ledger.Propose(t.Context(), &metav1.Command{Kind: raise}); err != nil {
		t.Fatal(err)
	}
	f.want("socket", "ApplyObjects", objectsOf("", releasesObject, stable), noChanges)
}
