package drill

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// accessChange is a command that an operator runs while the log cannot be archived.
type accessChange struct {
	name, command string
	revokes       bool
}

const denyingPolicy = "vulnerability_policies: [{name: scanned, repositories: shop/**, severity: high, pulls: deny}]\n"

var accessChanges = []accessChange{
	{"policy", "policy apply POLICY --yes", true},
	{"grant", "project member add shop user:ben --role viewer", false},
	{"member", "project member remove shop user:ann --yes", true},
	{"user", "user disable ann --yes", true},
	{"move", "repo rename " + mistakesRepo + " shop/app --yes", true},
}

// TestRecoveriesNoticeLostRevocations changes access while the store is unmounted, and then loses the site. A restore from the
// replica and a failover must both ask before they undo a revocation, and neither may ask because of a grant (M6).
//
//test:mistakes
//test:unpaired
func TestRecoveriesNoticeLostRevocations(t *testing.T) {
	for _, change := range harness.FullOrBrief(accessChanges, accessChanges[:2]) {
		t.Run(change.name, func(t *testing.T) {
			t.Parallel()
			loseChange(t, change)
		})
	}
}

func loseChange(t *testing.T, change accessChange) {
	r := &pairRun{t: t, began: time.Now(), dir: harness.LogDir(t), keys: newBackupKeys(t)}
	r.active = r.newSite(t, "primary", 1, r.newVolume(), r.newVolume())
	r.active.start()
	r.active.waitReady()
	policy := r.active.path("policy.yml")
	harness.ReplaceFile(t, policy, denyingPolicy)
	run := func(command string) {
		_, err := r.command(r.active.nodes[0], strings.ReplaceAll(command, "POLICY", policy))
		harness.Must(t, err)
	}
	run("project create shop")
	if change.name != "member" { // A restore must also ask if no secret exists.
		run("robot create ci --project shop --role viewer")
	}
	if change.name == "move" {
		run("project create team --visibility public")
	}
	run("project member add shop user:ann --role viewer")
	r.mustPushImages(1)
	run("storage status --wait 100s")
	r.startStandby("standby")
	r.standby.waitReady()

	r.active.store.show(t, r.newVolume())
	harness.Sleep(t.Context(), archiveTime)
	run(change.command)
	r.awaitRecord(change)
	r.active.wipe()

	restored := r.newSite(t, "restored", 1, r.newVolume(), r.newVolume())
	restored.store.volume.replace(t, r.active.replica.volume.read(t))
	for command, s := range map[string]*site{"backup restore latest": restored, "standby failover --yes": r.standby} {
		out, err := r.command(s.nodes[0], command)
		asks := err != nil && strings.Contains(out, "--keep-secrets")
		if asks != change.revokes || (err != nil && !asks) {
			t.Errorf("M6: after %q was lost, %q asks: %t, error %v", change.command, command, asks, err)
		}
	}
}

// awaitRecord gives the primary site time to record a change in the replica.
func (r *pairRun) awaitRecord(change accessChange) {
	harness.Sleep(r.t.Context(), archiveTime)
	if !change.revokes {
		return
	}
	err := retry(noticeTime, func() error {
		out, _ := runCLI(r.standby.nodes[0], "standby failover --dry-run")
		if !strings.Contains(out, "--keep-secrets") {
			return errors.New(out)
		}
		return nil
	})
	if err != nil {
		r.t.Errorf("M6: the preview of a failover does not report the loss of %q: %v", change.command, err)
	}
}
