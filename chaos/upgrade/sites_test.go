package upgrade

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// sites is a cluster of a release with a replica, and a standby that follows the replica.
type sites struct {
	t                *testing.T
	primary, standby *harness.Upgrade
	// tags are the acknowledged pushes that both sites must serve.
	tags []string
}

// installRelease returns the Options.BeforeStart of a cluster that starts with the earlier release.
func installRelease(u *harness.Upgrade) func(*harness.Cluster) {
	return func(d *harness.Cluster) {
		u.Cluster = d
		for _, n := range d.Nodes {
			u.Install(n, true)
		}
	}
}

// withSites runs a scenario for each release that has standbys. It then finalizes the upgrade, and fails over.
func withSites(t *testing.T, scenario func(*sites)) {
	t.Parallel()
	harness.EachRelease(t, release10, func(t *testing.T, release harness.Release) {
		t.Parallel()
		s := startSites(t, release)
		scenario(s)
		harness.FinalizeUpgrade(t, s.first())
		s.push("finalized")
		s.first().MustCLI("gc", "run", "--wait")
		s.expectProtected()
		s.failOver()
	})
}

func startSites(t *testing.T, release harness.Release) *sites {
	newUpgrade := func() *harness.Upgrade {
		return &harness.Upgrade{T: t, Release: release.Binary, IsOld: map[*harness.Node]bool{}}
	}
	s, replica := &sites{t: t, primary: newUpgrade(), standby: newUpgrade()}, harness.NewDirectory(t)
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{
		NoBalancer: true, DrainDelay: "0s", ExtraYAML: harness.ReplicaYAML(replica), BeforeStart: installRelease(s.primary),
	})
	s.push("released")
	s.first().MustCLI("storage", "status", "--wait", "50s")
	site := d.Sibling("dr", "standby: {enabled: true}\n")
	site.Options.Storage = func(*harness.Node) string { return replica.YAML() }
	installRelease(s.standby)(site)
	site.StartFirst()
	s.expectProtected()
	return s
}

func (s *sites) first() *harness.Node { return s.primary.Cluster.Nodes[0] }

// push pushes a new tag through each node.
func (s *sites) push(stage string) {
	s.t.Helper()
	for _, n := range s.primary.Cluster.Nodes {
		s.pushTo(n, stage)
	}
}

func (s *sites) pushTo(n *harness.Node, stage string) {
	s.t.Helper()
	tag := stage + "-" + n.Name
	n.PushSmall("app", tag)
	s.tags = append(s.tags, tag)
}

func (s *sites) pullAll(n *harness.Node) error {
	client := harness.NewClient(n.URL())
	defer client.HTTP.CloseIdleConnections()
	for _, tag := range s.tags {
		if _, err := client.PullImage(s.t.Context(), "app", tag); err != nil {
			return fmt.Errorf("pull %s from %s: %w", tag, n.Name, err)
		}
	}
	return nil
}

// expectProtected checks that the replica is complete, and that both sites serve every tag.
func (s *sites) expectProtected() {
	s.t.Helper()
	s.first().MustCLI("storage", "status", "--wait", "50s")
	s.primary.Cluster.WaitConverged()
	harness.Must(s.t, s.pullAll(s.first()))
	harness.Eventually(s.t, time.Minute, "the standby to serve every tag", func() error { return s.pullAll(s.standby.Cluster.Nodes[0]) })
}

func (s *sites) switchStandby() {
	site, n := s.standby.Cluster, s.standby.Cluster.Nodes[0]
	site.Stop(n)
	s.standby.Install(n, !s.standby.IsOld[n])
	site.StartFirst()
}

// switchPrimary changes the release of one node at a time. The first node leads the mixed cluster, which must accept pushes.
func (s *sites) switchPrimary(stage string) {
	for i, n := range s.primary.Cluster.Nodes {
		s.primary.SwitchRelease(n, false)
		if i == 0 {
			makeLeader(s.primary, n)
		}
		s.push(fmt.Sprint(stage, i))
	}
}

func (s *sites) stopPrimary() {
	for _, n := range s.primary.Cluster.Nodes {
		s.primary.Cluster.Stop(n)
	}
}

// upgradeAndRevert takes disk snapshots of the primary site's nodes, upgrades both sites, and starts the release on the snapshots.
// The stores keep the pushes of the attempt.
func (s *sites) upgradeAndRevert() {
	d, kept := s.primary.Cluster, len(s.tags)
	s.stopPrimary()
	for _, n := range d.Nodes {
		dir := d.DataDir + "/" + n.Name
		harness.Must(s.t, harness.RunCommand("cp", "-a", dir, dir+".snapshot"))
	}
	d.Start()
	s.switchStandby()
	s.switchPrimary("attempt")
	s.expectProtected()
	s.stopPrimary()
	for _, n := range d.Nodes {
		dir := d.DataDir + "/" + n.Name
		harness.Must(s.t, os.RemoveAll(dir))
		harness.Must(s.t, os.Rename(dir+".snapshot", dir))
		s.primary.Install(n, true)
	}
	s.tags = s.tags[:kept]
	d.Start()
}

// discardAttempt waits until the status advises discarding the reverted attempt, and follows the advice.
func (s *sites) discardAttempt() {
	s.first().WaitForOutput("pontoon cluster resume", "status")
	s.first().MustCLI("cluster", "resume", "--discard-newer", "--yes")
}

func (s *sites) failOver() {
	s.stopPrimary()
	n := s.standby.Cluster.Nodes[0]
	n.MustCLI("standby", "failover", "--yes")
	harness.Eventually(s.t, time.Minute, "a push after the failover", func() error {
		return harness.PushSmall(s.t.Context(), harness.NewClient(n.URL()), "app", "failed-over")
	})
	harness.Must(s.t, s.pullAll(n))
}

func TestSitesSurviveARollback(t *testing.T) {
	withSites(t, func(s *sites) {
		s.switchStandby()
		s.switchPrimary("attempt")
		s.first().MustCLI("backup", "save")
		s.first().MustCLI("gc", "run", "--wait")
		s.expectProtected()

		s.switchPrimary("rollback")
		s.switchStandby()
		s.first().MustCLI("backup", "save")
		s.first().MustCLI("gc", "run", "--wait")
		s.expectProtected()

		s.switchStandby()
		s.switchPrimary("upgrade")
		s.expectProtected()
	})
}

func TestSitesSurviveADiskRevert(t *testing.T) {
	withSites(t, func(s *sites) {
		s.upgradeAndRevert()
		detectsReverts := !strings.HasSuffix(s.primary.Release, release10)
		if detectsReverts {
			s.discardAttempt()
		}
		s.push("reverted")
		s.switchPrimary("upgrade")
		if !detectsReverts {
			harness.FinalizeUpgrade(s.t, s.first()) // discarding needs command version 11
			s.discardAttempt()
		}
		s.push("resumed")
		s.expectProtected()
	})
}
