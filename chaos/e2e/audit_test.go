package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/audittrail"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const auditedRepo = "chaos/audited"

// auditedCluster is three nodes with backups. The first node sends its audit log to syslog.
type auditedCluster struct {
	*harness.Cluster
	bucket *harness.Bucket
	asks   *audittrail.Recorder
	pulled map[string]string // by tag: the ID of the node that served the pull
}

// TestTheAuditTrailOutlivesNodes verifies that pushes and pulls stay searchable while nodes stop, are wiped and leave,
// and after the cluster is recovered from the last node.
func TestTheAuditTrailOutlivesNodes(t *testing.T) {
	t.Parallel()
	c, syslog := &auditedCluster{bucket: harness.NewBucket(t), asks: audittrail.NewRecorder(), pulled: map[string]string{}}, newRsyslog(t)
	c.Cluster = harness.NewCluster(t, c.bucket, harness.Options{
		DrainDelay: "0s", ExtraYAML: "backup:\n  enabled: true\naudit:\n  rotate: 1s\n",
		BeforeStart: func(d *harness.Cluster) {
			d.Nodes[0].Env = []string{"REGISTRY_AUDIT_SYSLOG_ADDRESS=tcp://" + syslog.addr}
		},
	})
	stays, leaves, wiped := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, n := range c.Nodes {
		c.use(n, n.Name)
	}
	for _, n := range c.Nodes {
		c.checkSearch(n, nil)
	}
	c.checkSyslogCatchesUp(stays, syslog)

	for tag, id := range c.pulled {
		harness.Eventually(t, harness.SettleTimeout, "the pull of "+tag+" to be in the backups", func() error {
			lines, err := audittrail.ReadStream(audittrail.BackupDirs(c.bucket)[id], "pulls")
			return errors.Join(err, hasPull(lines, tag, id))
		})
	}
	c.Stop(wiped)
	c.checkSearch(stays, wiped)

	c.Wipe(wiped)
	c.Restart(wiped)
	c.Join() // so that another node can leave
	c.WaitHealthy(harness.SettleTimeout)
	c.Leave(leaves)
	c.checkSearch(wiped, nil)

	for _, n := range c.Nodes {
		n.Proc.Kill()
	}
	c.Nodes = []*harness.Node{stays}
	if _, err := stays.CLI("cluster", "recover", "--yes", "--take-ownership"); err != nil {
		t.Fatal(err)
	}
	c.Restart(stays)
	c.use(stays, "recovered")
	c.checkSearch(stays, nil)

	audit := check.NewAudit()
	if err := errors.Join(audittrail.AddTrails(c.Cluster, audit, c.bucket, withTag("recovered")), stays.VerifyAudit()); err != nil {
		t.Error(err)
	}
	for _, v := range (&check.Outcomes{Findings: audit.Findings(c.asks.All(), nil, false)}).Violations() {
		t.Error(v)
	}
	if out, err := stays.Audit("--action", "cluster.recover", "-o", "json"); err != nil || strings.Count(string(out), "\n") != 1 {
		t.Errorf("want one record of the recovery, got %s %v", out, err)
	}
}

// use pushes a tag to a node and pulls it from the same node.
func (c *auditedCluster) use(n *harness.Node, tag string) {
	c.T.Helper()
	r := c.asks.Client(n.URL())
	defer r.HTTP.CloseIdleConnections()
	harness.Eventually(c.T, harness.SettleTimeout, "a push to "+n.Name, func() error { return harness.PushSmall(c.T.Context(), r, auditedRepo, tag) })
	harness.Eventually(c.T, harness.SettleTimeout, "a pull from "+n.Name, func() error {
		s, err := n.State()
		if c.pulled[tag] = s.Node; err == nil {
			_, err = r.Resolve(c.T.Context(), auditedRepo, tag)
		}
		return err
	})
}

func withTag(tag string) func(audittrail.Line) bool {
	return func(l audittrail.Line) bool { return slices.Contains(l.Tags, tag) }
}

func hasPull(lines []audittrail.Line, tag, node string) error {
	times := 0
	for _, l := range lines {
		if l.Action == "manifest.head" && l.Outcome == "accepted" && withTag(tag)(l) && l.Node == node {
			times++
		}
	}
	if times != 1 {
		return fmt.Errorf("the pull of %s from %s is there %d times", tag, node, times)
	}
	return nil
}

// hasPushes compares the repository's changes in lines with a node's audit files, which must contain every push.
func (c *auditedCluster) hasPushes(lines []audittrail.Line, n *harness.Node) error {
	filed, err := audittrail.ReadChanges(c.Cluster, n, c.bucket)
	if err != nil {
		return err
	}
	for tag := range c.pulled {
		if !slices.ContainsFunc(filed, withTag(tag)) {
			return fmt.Errorf("%s has no record of the push of %s", n.Name, tag)
		}
	}
	other := func(c check.Change) bool {
		return c.Repository != auditedRepo || c.Outcome != "accepted" || c.Action == "manifest.head" || c.Action == "audit.read"
	}
	if got, want := slices.DeleteFunc(audittrail.ChangesOf(lines), other), slices.DeleteFunc(audittrail.ChangesOf(filed), other); !reflect.DeepEqual(got, want) {
		return fmt.Errorf("got the changes %+v, want %+v", got, want)
	}
	return nil
}

// checkSearch verifies that a search on a node returns each push and pull once. If a node is stopped, the search must report it
// by name.
func (c *auditedCluster) checkSearch(on, stopped *harness.Node) {
	c.T.Helper()
	harness.Eventually(c.T, harness.SettleTimeout, "a search on "+on.Name+" to find all", func() error {
		out, err := on.Audit("--repository", auditedRepo, "-o", "json")
		switch {
		case stopped == nil && err != nil:
			return err
		case stopped != nil && (!harness.IsIncompleteAudit(err) || !strings.Contains(err.Error(), "node "+stopped.Name)):
			return errors.Join(fmt.Errorf("want exit code 5 and the name of %s", stopped.Name), err)
		}
		lines, err := audittrail.ParseLines(out)
		for tag, id := range c.pulled {
			err = errors.Join(err, hasPull(lines, tag, id))
		}
		return errors.Join(err, c.hasPushes(lines, on))
	})
}

// checkSyslogCatchesUp verifies that records created while the syslog server is down are delivered later.
func (c *auditedCluster) checkSyslogCatchesUp(n *harness.Node, s *rsyslog) {
	c.T.Helper()
	arrives := func(tag string) {
		harness.Eventually(c.T, harness.SettleTimeout, "rsyslogd to have all up to "+tag, func() error {
			content, readErr := os.ReadFile(filepath.Join(s.dir, "audit.jsonl"))
			lines, err := audittrail.ParseLines(content)
			return errors.Join(readErr, err, hasPull(lines, tag, c.pulled[tag]), c.hasPushes(lines, n))
		})
	}
	arrives(n.Name)
	from, r := n.LogSize(), c.asks.Client(n.URL())
	defer r.HTTP.CloseIdleConnections()
	s.proc.Kill()
	// Records in flight when a connection breaks may be lost, so send unrelated records first.
	harness.Eventually(c.T, harness.SettleTimeout, n.Name+" to miss rsyslogd", func() error {
		return errors.Join(r.PushBlob(c.T.Context(), "chaos/other", harness.EmptyConfig), n.WaitForLog(c.T.Context(), from, "send to syslog", time.Second))
	})
	c.use(n, "meanwhile")
	s.start()
	arrives("meanwhile")
}

// rsyslog is an rsyslogd that writes the TCP messages with Pontoon's facility and name to audit.jsonl.
type rsyslog struct {
	t         testing.TB
	dir, addr string
	proc      *harness.Process
}

func newRsyslog(t testing.TB) *rsyslog {
	t.Helper()
	s := &rsyslog{t: t, dir: harness.LogDir(t), addr: harness.FreeAddr(t)}
	host, port, _ := net.SplitHostPort(s.addr) // the address is always valid
	config := fmt.Appendf(nil, `global(net.enableDNS="off")
module(load="imtcp")
input(type="imtcp" address=%q port=%q)
template(name="line" type="string" string="%%msg%%\n")
if $syslogfacility == 13 and $app-name == "pontoon" then action(type="omfile" file="%s/audit.jsonl" template="line")
`, host, port, s.dir)
	if err := os.WriteFile(filepath.Join(s.dir, "rsyslog.conf"), config, 0o600); err != nil {
		t.Fatal(err)
	}
	s.start()
	return s
}

func (s *rsyslog) start() {
	s.proc = harness.StartProcess(s.t, s.dir, "rsyslogd", nil, harness.RequireProgram(s.t, "rsyslogd"), "-n", "-iNONE", "-f", filepath.Join(s.dir, "rsyslog.conf"))
}
