package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func proposeAsOperator(t testing.TB, n *testNode, commands ...string) {
	t.Helper()
	for _, text := range commands {
		c := &metav1.Command{}
		if err := prototext.Unmarshal([]byte(text), c); err != nil {
			t.Fatal(err)
		}
		c.Envelope = operator()
		if _, err := n.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
}

// formWithUpgradeFinding returns a cluster of version 10, in which finalizing would take the remote a/ecr from a project admin.
func formWithUpgradeFinding(t testing.TB) []*testNode {
	nodes, _ := formWith(t, 3, &testMark{}, func(_ int, c *Config) { c.minVersion, c.maxVersion = 1, 10 }, func(*Node) {})
	awaitMembers(t, nodes, nil)
	proposeAsOperator(t, nodes[0], `create_project {project: "a"}`, `set_project_member {project: "a" subject: "user:ann" role: "admin"}`,
		`put_remote {remote {name: "a/ecr" ecr {}}}`)
	return nodes
}

func TestAFindingHoldsAutomaticFinalization(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		nodes := formWithUpgradeFinding(t)
		for i := range nodes {
			nodes[i] = restartUpgraded(t, nodes[i], nodes[(i+1)%3], func(c *Config) { c.Jobs = &health.Registry{} })
			awaitVoters(t, nodes)
		}
		pace.Sleep(t.Context(), 2*upgradeInterval) // simulated time
		leader, _ := leaderOf(t, nodes)
		jobs := fmt.Sprint(leader.cfg.Jobs.Status(t.Context()))
		if version := leader.roster.version(); version != 10 || !strings.Contains(jobs, "remote a/ecr") {
			t.Fatalf("got version %d and the jobs %s, want version 10 and a problem", version, jobs)
		}
		proposeAsOperator(t, leader, `remove_remote {name: "a/ecr"}`)
		awaitVersion(t, nodes, CommandVersion)
	})
}

func TestARecoveryDoesNotFinalizeAnUpgradeWithAFinding(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		r, err := OpenRecovery(haltAll(t, formWithUpgradeFinding(t))[0].DataDir)
		if err != nil {
			t.Fatal(err)
		}
		r.KeepVersion = true
		if err := errors.Join(r.Recover(time.Now()), r.Close()); err != nil || r.Finalized {
			t.Fatalf("finalized: %v, %v", r.Finalized, err)
		}
	})
}
