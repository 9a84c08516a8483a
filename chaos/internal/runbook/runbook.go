package runbook

import (
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

var (
	// Dir is the directory of the runbooks.
	Dir = harness.RepoPath("deploy/docs/runbooks")
	// TroubleshootingPage is the path of the page with the table of symptoms.
	TroubleshootingPage = harness.RepoPath("deploy/docs/admin/troubleshooting.md")
)

// Scenarios maps the name of a runbook to a function that creates its situation, runs its commands and checks the outcome.
type Scenarios map[string]func(*Site, *docpage.Page)

// Emergencies returns the scenarios that CI runs, because operators do not practice them before they need them.
func Emergencies() Scenarios {
	return Scenarios{"replace": replaceADeadNode, "quorum": recoverALostQuorum, "disaster": restoreAfterADisaster}
}

// PlannedTasks returns the scenarios of all other runbooks.
func PlannedTasks() Scenarios {
	return Scenarios{
		"acme": orderByACME,

		"bootstrap": bootstrapACluster, "join": addTwoNodes, "leave": removeTheLeader, "upgrade": upgradeAndRollBack, "disk": moveToAnotherDisk,
		"freeze": freezeAndLoseTheLeader, "promote": promoteAnImage, "du": showDiskUsage, "old-tags": removeManyTags,
		"events": followEvents, "receiver": notifyAReceiver, "webhook": repairAWebhook, "mirror": repairAMirror,
		"secret": rotateTheSecret, "certificates": rotateTheCertificate, "space": freeSpace, "slow-push": diagnoseASlowPush,
		"distribution": moveFromDistribution, "balancer": moveToNginx, "undelete": restoreAnImage,
	}
}

// Run runs each scenario as a parallel subtest, which fails unless it uses all commands of its page.
func (all Scenarios) Run(t *testing.T) {
	t.Parallel()
	for name, scenario := range all {
		RunAtSite(t, name, func(s *Site) {
			p := ReadPage(s.T, name)
			scenario(s, p)
			for _, command := range p.Unused {
				s.T.Errorf("the scenario never ran `%s`", command)
			}
		})
	}
}

// ReadPage reads the named runbook.
func ReadPage(t *testing.T, name string) *docpage.Page {
	t.Helper()
	return docpage.Read(t, filepath.Join(Dir, name+".md"))
}
