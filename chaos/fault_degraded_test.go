package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// degradedTimeout limits how long the cluster may take to report that it tolerates no failure.
const degradedTimeout = 30 * time.Second

// degradedFaults returns the faults in which all nodes respond, but the cluster needs its leader. Every report must agree on that.
func degradedFaults() []fault {
	return []fault{
		{name: "degraded-disks", weight: 1, firstSeed: 100_000, exclusive: true, inject: fillVoterAndSpares},
		{name: "degraded-link", weight: 1, firstSeed: 100_000, exclusive: true, network: true, inject: separateFollowers},
	}
}

// takeByRole claims all nodes, and returns the leader, the two other voters and the non-voters.
func (a *testbed) takeByRole() (leader *harness.Node, followers, spares []*harness.Node, err error) {
	leader, err = a.takeLeader(nil)
	if err != nil {
		return nil, nil, nil, err
	}
	membership, err := leader.Members()
	for _, n := range a.cluster.Others(leader) {
		a.claim(n)
		if slices.ContainsFunc(membership.Members, func(m harness.Member) bool { return m.Name == n.Name && m.Voter }) {
			followers = append(followers, n)
		} else {
			spares = append(spares, n)
		}
	}
	if err != nil || len(followers) != 2 {
		return nil, nil, nil, errors.Join(errNoTarget, err)
	}
	return leader, followers, spares, nil
}

// fillVoterAndSpares fills the disks of one follower and of all non-voters. The removal of the other follower must then be rejected.
func fillVoterAndSpares(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	mib := []int64{20, 6}[rng.IntN(2)]
	leader, followers, spares, err := a.takeByRole()
	if err == nil && leader.Faults == nil {
		err = requireVolume(leader)
	}
	if err != nil {
		return nil, "", err
	}
	full := append(spares, followers[0])
	for _, n := range full {
		n.Proc.AllowExit()
		fill, _ := diskFiller(n, mib)
		err = errors.Join(err, fill(ctx))
	}
	heal := func(ctx context.Context) (err error) {
		for _, n := range full {
			err = errors.Join(err, n.Supervise(ctx, 45*time.Second, func() error { return n.CheckNotReady("disk full: ") }))
		}
		err = errors.Join(err, awaitNoTolerance(ctx, leader), checkRemovalRejected(leader, followers[1]))
		for _, n := range full {
			_, free := diskFiller(n, mib)
			err = errors.Join(err, free(ctx), n.SuperviseUntilReady(ctx, time.Minute))
		}
		return errors.Join(err, a.waitHealthy())
	}
	return heal, fmt.Sprintf("%s, %d MiB free", names(full), mib), err
}

// checkRemovalRejected previews a removal, which has the same check as a leave.
func checkRemovalRejected(by, n *harness.Node) error {
	out, err := by.CLI("cluster", "remove", n.Name, "--dry-run")
	if err == nil {
		return fmt.Errorf("the removal of %s is approved, although the quorum needs it: %s", n.Name, out)
	}
	if !strings.Contains(err.Error(), "fewer than a majority") {
		return err
	}
	return nil
}

// separateFollowers cuts the link between the two followers, which then could not elect a leader.
func separateFollowers(_ context.Context, a *testbed, _ *rand.Rand) (func(context.Context) error, string, error) {
	leader, followers, _, err := a.takeByRole()
	if err != nil {
		return nil, "", err
	}
	join, err := a.mesh.Set(proxy.Apart([]string{followers[0].Name}, []string{followers[1].Name}), proxy.Hole())
	if err != nil {
		return nil, "", err
	}
	heal := func(ctx context.Context) error {
		defer join()
		return awaitNoTolerance(ctx, leader)
	}
	return heal, names(followers), nil
}

// awaitNoTolerance waits until neither a node's metric nor its status says that another voter may fail.
func awaitNoTolerance(ctx context.Context, n *harness.Node) error {
	return n.Supervise(ctx, degradedTimeout, func() error {
		harness.Sleep(ctx, time.Second) // Each scrape queries all members.
		tolerance, err := n.Metric("pontoon_failure_tolerance")
		if err != nil {
			return err
		}
		if tolerance > 0 {
			return fmt.Errorf("pontoon_failure_tolerance is %v", tolerance)
		}
		if out, err := n.CLI("status", "--tolerance", "1"); err == nil {
			return fmt.Errorf("the status tolerates a failure: %s", out)
		}
		return nil
	})
}
