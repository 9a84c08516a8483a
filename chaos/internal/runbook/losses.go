package runbook

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/docpage"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// procedureLink matches a link, and captures its page and its anchor.
var procedureLink = regexp.MustCompile(`\]\(([^#)]*)#?([^)]*)\)`)

// RunLosses runs the procedure of each row in the table of the disaster runbook, with the commands of the section that the row
// links to. It leaves the procedures that are whole runbooks to Emergencies.
func RunLosses(t *testing.T) {
	t.Parallel()
	scenarios := Scenarios{
		"refill-an-emptied-store": refillTheBucket, "fail-over": failOverToAStandby,
		"restore-from-the-replica": restoreFromTheReplica, "restore-a-self-contained-backup": restoreASelfContainedBackup,
	}
	for _, row := range ReadPage(t, "disaster").Table("lost") {
		link := procedureLink.FindStringSubmatch(row[2])
		file, anchor := link[1], link[2]
		if file == "" {
			file = "disaster.md"
		}
		switch scenario := scenarios[anchor]; {
		case scenario != nil:
			RunAtSite(t, anchor, func(s *Site) { scenario(s, readSection(s.T, filepath.Join(Dir, file), anchor)) })
		case anchor != "restore-from-a-backup" && (anchor != "" || Emergencies()[strings.TrimSuffix(file, ".md")] == nil):
			t.Errorf("the procedure %s has no scenario", row[2])
		}
	}
}

// blockCommand matches a command in an indented sh or console block.
var blockCommand = regexp.MustCompile(`(?m)^ +(?:\$ )?(pontoon .*)$`)

// readSection returns a section of a page. Page.Code also finds the commands in its blocks.
func readSection(t *testing.T, path, anchor string) *docpage.Page {
	p := docpage.Read(t, path)
	for section := range strings.SplitSeq(p.Text, "\n## ") {
		if heading, _, _ := strings.Cut(section, "\n"); strings.ReplaceAll(strings.ToLower(heading), " ", "-") == anchor {
			return &docpage.Page{T: t, Text: blockCommand.ReplaceAllString(section, "`$1`")}
		}
	}
	t.Fatalf("%s has no section %s", path, anchor)
	return nil
}

// bootstrapWithReplica starts a cluster whose replica is the bucket "other", and waits until that is complete.
func (s *Site) bootstrapWithReplica() {
	s.T.Helper()
	s.Configure(fmt.Sprintf("--replica-bucket other --replica-region us-east-1 --replica-endpoint http://%s:9000 --replica-access-key %s --replica-secret-key-file key",
		s.Front.Addr, harness.AccessKey))
	s.Start()
	s.Hosts[0].MustRun("pontoon storage status --wait 2m")
}

// loseBucket replaces the primary bucket with an empty one.
func (s *Site) loseBucket() { s.Front.MustRun("mv s3/my-layers lost && mkdir s3/my-layers") }

// moveReplicaToStorage edits the configuration of all hosts, so that storage names the replica.
func (s *Site) moveReplicaToStorage() {
	s.RunOnAll("sed -i -e '/^storage:/,/^replica:/{/^replica:/!d}' -e 's/^replica:/storage:/' " + ConfigPath)
}

func refillTheBucket(s *Site, p *docpage.Page) {
	s.bootstrapWithReplica()
	first := s.Hosts[0]
	s.loseBucket()
	s.expectImage(s.Balancer, Repo, "v0", s.images["v0"])
	for _, h := range s.Hosts {
		h.WaitForOutput("pontoon status", "--new-store")
	}
	first.MustRun(p.Code("pontoon gc take-ownership") + " --yes")
	first.WaitForOutput(p.Code("pontoon storage status"), "repaired")
	first.MustRun(p.Code("pontoon storage scrub") + " && pontoon gc verify")
	s.Front.MustRun("mv s3/other lost-too")
	s.ExpectServing(3, s.Hosts...)
}

func failOverToAStandby(s *Site, p *docpage.Page) {
	s.bootstrapWithReplica()
	first := s.Hosts[0]
	first.MustRun(p.Code("pontoon freeze create"))
	first.MustRun(p.Code("pontoon storage status"))
	s.loseNodes()
	s.loseBucket()
	s.moveReplicaToStorage()
	s.RunOnAll(`printf '\nstandby: {enabled: true}\n' >> ` + ConfigPath + " && systemctl start pontoon")
	for _, h := range s.Hosts {
		s.expectImage(h.Addr+":5000", Repo, "v0", s.images["v0"])
	}
	first.MustRun(p.Code("pontoon standby failover") + " && pontoon status --wait 2m")
	first.MustRun(p.Code("pontoon freeze delete"))
	s.ExpectServing(3, s.Hosts...)
	first.MustRun("pontoon gc verify")
}

func restoreFromTheReplica(s *Site, p *docpage.Page) {
	s.bootstrapWithReplica()
	first, disaster := s.Hosts[0], ReadPage(s.T, "disaster")
	s.loseNodes()
	s.loseBucket()
	s.moveReplicaToStorage()
	first.MustRun(p.Code("pontoon backup verify"))
	first.MustRun(p.Code("runuser"))
	first.MustRun(disaster.Command(2))
	s.joinRestored(disaster)
	first.MustRun(p.Code("pontoon gc take-ownership") + " --yes")
	first.WaitForOutput("pontoon gc status", "store owned by this cluster")
	s.resumeRestored(disaster)
}

func restoreASelfContainedBackup(s *Site, p *docpage.Page) {
	s.bootstrap()
	first, disaster, dir := s.Hosts[0], ReadPage(s.T, "disaster"), []string{"DIR", "/run/backup"}
	first.MustRun("install -d -o pontoon /run/backup && runuser -u pontoon -- pontoon snapshot save /run/backup --layers")
	s.loseNodes()
	s.loseBucket()
	first.MustRun(p.Code("pontoon backup verify", dir...))
	first.MustRun(p.Code("runuser", dir...))
	first.MustRun(disaster.Command(2))
	s.joinRestored(disaster)
	first.WaitForOutput("pontoon gc status", "store owned by this cluster")
	s.resumeRestored(disaster)
}
