package chaos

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
)

const auditedRepo = "chaos/audited"

// auditedCluster is three nodes with backups, of which the first sends to syslog.
type auditedCluster struct {
	*deployment
	bucket *bucket
	asks   *asks
	pulled map[string]string // tag → the id of the node that it was pulled from
}

// TestTheAuditTrailOutlivesNodes asks who pushed and pulled, while nodes stop, are wiped and leave, and the last is recovered.
func TestTheAuditTrailOutlivesNodes(t *testing.T) {
	t.Parallel()
	c, syslog := &auditedCluster{bucket: newBucket(t), asks: newAsks(), pulled: map[string]string{}}, newRsyslog(t)
	c.deployment = newDeployment(t, c.bucket, options{
		drain: "0s", extra: "backup:\n  enabled: true\naudit:\n  rotate: 1s\n",
		before: func(d *deployment) { d.nodes[0].env = []string{"REGISTRY_AUDIT_SYSLOG_ADDRESS=tcp://" + syslog.addr} },
	})
	stays, leaves, wiped := c.nodes[0], c.nodes[1], c.nodes[2]
	for _, n := range c.nodes {
		c.use(n, n.name)
	}
	for _, n := range c.nodes {
		c.finds(n, nil)
	}
	c.syslogMissesNothing(stays, syslog)

	for tag, id := range c.pulled {
		eventually(t, settling, "the pull of "+tag+" to be in the backups", func() error {
			lines, err := streamIn(c.bucket.auditCopies()[id], "pulls")
			return errors.Join(err, hasPull(lines, tag, id))
		})
	}
	c.stop(wiped)
	c.finds(stays, wiped)

	c.forget(wiped)
	c.comeBack(wiped)
	c.join() // so that one may leave
	c.settle(settling)
	c.leave(leaves)
	c.finds(wiped, nil)

	for _, n := range c.nodes {
		n.proc.kill()
	}
	c.nodes = []*node{stays}
	if _, err := stays.cli("cluster", "recover", "--yes"); err != nil {
		t.Fatal(err)
	}
	c.comeBack(stays)
	c.use(stays, "recovered")
	c.finds(stays, nil)

	audit := check.NewAudit()
	if err := errors.Join(c.addTrails(audit, c.bucket, withTag("recovered")), stays.verifyAudit()); err != nil {
		t.Error(err)
	}
	for _, v := range (&check.Outcomes{Findings: audit.Findings(c.asks.all(), nil, false)}).Violations() {
		t.Error(v)
	}
	if out, err := stays.audit("--action", "cluster.recover", "-o", "json"); err != nil || strings.Count(string(out), "\n") != 1 {
		t.Errorf("want one record of the recovery, got %s %v", out, err)
	}
}

// use pushes a tag to a node and pulls it from there.
func (c *auditedCluster) use(n *node, tag string) {
	c.t.Helper()
	r := c.asks.at(n.url())
	defer r.client.CloseIdleConnections()
	eventually(c.t, settling, "a push to "+n.name, func() error { return pushSmall(c.t.Context(), r, auditedRepo, tag) })
	eventually(c.t, settling, "a pull from "+n.name, func() error {
		s, err := n.state()
		if c.pulled[tag] = s.Node; err == nil {
			_, err = r.resolve(c.t.Context(), auditedRepo, tag)
		}
		return err
	})
}

func withTag(tag string) func(auditLine) bool {
	return func(l auditLine) bool { return slices.Contains(l.Tags, tag) }
}

func hasPull(lines []auditLine, tag, node string) error {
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

// hasPushes holds the changes of the repository among some lines against a node's files, which must have all pushes.
func (c *auditedCluster) hasPushes(lines []auditLine, n *node) error {
	filed, err := c.changes(n, c.bucket)
	if err != nil {
		return err
	}
	for tag := range c.pulled {
		if !slices.ContainsFunc(filed, withTag(tag)) {
			return fmt.Errorf("%s has no record of the push of %s", n.name, tag)
		}
	}
	other := func(c check.Change) bool {
		return c.Repository != auditedRepo || c.Outcome != "accepted" || c.Action == "manifest.head" || c.Action == "audit.read"
	}
	if got, want := slices.DeleteFunc(changesOf(lines), other), slices.DeleteFunc(changesOf(filed), other); !reflect.DeepEqual(got, want) {
		return fmt.Errorf("got the changes %+v, want %+v", got, want)
	}
	return nil
}

// finds demands of a search on a node each push and each pull once, and that it names the node that is stopped, if one is.
func (c *auditedCluster) finds(on, stopped *node) {
	c.t.Helper()
	eventually(c.t, settling, "a search on "+on.name+" to find all", func() error {
		out, err := on.audit("--repository", auditedRepo, "-o", "json")
		switch {
		case stopped == nil && err != nil:
			return err
		case stopped != nil && (!incompleteAudit(err) || !strings.Contains(err.Error(), "node "+stopped.name)):
			return errors.Join(fmt.Errorf("want exit code 5 and the name of %s", stopped.name), err)
		}
		lines, err := auditLines(out)
		for tag, id := range c.pulled {
			err = errors.Join(err, hasPull(lines, tag, id))
		}
		return errors.Join(err, c.hasPushes(lines, on))
	})
}

// syslogMissesNothing uses a node while its syslog server is down.
func (c *auditedCluster) syslogMissesNothing(n *node, s *rsyslog) {
	c.t.Helper()
	arrives := func(tag string) {
		eventually(c.t, settling, "rsyslogd to have all up to "+tag, func() error {
			content, readErr := os.ReadFile(filepath.Join(s.dir, "audit.jsonl"))
			lines, err := auditLines(content)
			return errors.Join(readErr, err, hasPull(lines, tag, c.pulled[tag]), c.hasPushes(lines, n))
		})
	}
	arrives(n.name)
	from, r := n.logged(), c.asks.at(n.url())
	defer r.client.CloseIdleConnections()
	s.proc.kill()
	// What is under way when a connection breaks may be lost, so other records go first.
	eventually(c.t, settling, n.name+" to miss rsyslogd", func() error {
		return errors.Join(r.pushBlob(c.t.Context(), "chaos/other", emptyConfig), n.tells(c.t.Context(), from, "send to syslog", time.Second))
	})
	c.use(n, "meanwhile")
	s.start()
	arrives("meanwhile")
}

// rsyslog is an rsyslogd that writes what comes by TCP with our facility and name to audit.jsonl.
type rsyslog struct {
	t         testing.TB
	dir, addr string
	proc      *process
}

func newRsyslog(t testing.TB) *rsyslog {
	t.Helper()
	s := &rsyslog{t: t, dir: scratch(t), addr: freeAddr(t)}
	host, port, _ := net.SplitHostPort(s.addr) // it has both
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
	s.proc = start(s.t, s.dir, "rsyslogd", nil, need(s.t, "rsyslogd"), "-n", "-iNONE", "-f", filepath.Join(s.dir, "rsyslog.conf"))
}
