package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/audittrail"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// finalChecks checks the final state, after all faults are healed and the workload has stopped.
func (r *chaosRun) finalChecks() {
	t, d := r.t, r.testbed.cluster
	t.Helper()
	d.WaitHealthy(harness.SettleTimeout)
	d.WaitConverged()
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	v := r.epochs.janitor
	for _, m := range r.images.inState(unknown) { // delete the images whose state is unknown
		v.deleteUnknown(ctx, r.images, m)
	}
	r.finishPolicies(ctx, v)
	images := r.images.inState(present)
	for _, n := range d.Nodes {
		r.pullAll(n, images)
	}
	audit, last := check.NewAudit(), smallManifest("the last change", 0)
	audit.Configured, audit.Retained = r.configured, retainedRepo
	if !r.poll(harness.SettleTimeout, func(ctx context.Context) bool { return v.put(ctx, "fixed", last) }) {
		t.Fatal("the last push does not succeed")
	}
	if r.testbed.replica != nil {
		r.checkReplica()
	}
	r.checkRestore(images, audit)
	r.checkBucket(ctx, images)
	for _, n := range d.Nodes {
		r.pullAll(n, images)
	}
	d.WaitConverged()
	r.checkLeaks()
	var err error
	if r.effects, r.trimmed, err = readEffects(d.Nodes[0].Faults); err != nil {
		t.Errorf("%s: %v", d.Nodes[0].Name, err)
	}
	if !slices.ContainsFunc(r.effects, func(e check.Effect) bool { return e.Kind == check.TagPut }) {
		t.Error("the events contain no tag write")
	}
	r.checkAudit(audit, harness.DigestOf(last))
	t.Logf("%d images remain, intact on %d nodes", len(images), len(d.Nodes))
	if len(images) == 0 {
		t.Error("no image remains, so the final check proves nothing")
	}
	r.ended = true
}

func (v *workloadClient) deleteUnknown(ctx context.Context, s *imagePool, m *poolImage) {
	if v.retryUntilCertain(ctx, func() bool {
		_, o := v.do(ctx, check.Operation{Class: check.Delete, Kind: "image-delete", Repo: "images", Key: m.repo + ":" + m.tag, Input: m.digest},
			request{method: http.MethodDelete, path: "/v2/" + m.repo + "/manifests/" + m.digest})
		v.checkStatus(o, http.StatusAccepted, http.StatusNotFound)
		return o.Status == http.StatusAccepted || o.Status == http.StatusNotFound
	}) {
		s.set(m, absent)
	}
}

// pullAll pulls the images from one node and verifies their content (I1).
func (r *chaosRun) pullAll(n *harness.Node, images []*poolImage) {
	const parallel = 6
	var group sync.WaitGroup
	for p := range parallel {
		group.Go(func() {
			from := r.testbed.registryClient(n.Addr, true)
			defer from.HTTP.CloseIdleConnections()
			for i := p; i < len(images); i += parallel {
				m := images[i]
				r.workload.countCheck("I1")
				digest, err := from.PullImage(context.Background(), m.repo, m.tag)
				if err == nil && digest != m.digest {
					err = fmt.Errorf("got the digest %s, want %s", digest, m.digest)
				}
				if err != nil {
					r.workload.violation("I1", "at the end %s:%s from %s: %v", m.repo, m.tag, n.Name, err)
				}
			}
		})
	}
	group.Wait()
}

// checkRestore takes a backup, restores it into a separate cluster, pulls all images from there, and reads its audit log.
func (r *chaosRun) checkRestore(images []*poolImage, audit *check.Audit) {
	r.t.Helper()
	if _, err := r.testbed.cluster.Nodes[0].CLI("snapshot", "save"); err != nil {
		r.workload.violation("backup", "a backup at the end: %v", err)
		return
	}
	beside := r.testbed.cluster.Sibling("drill", r.testbed.security.yaml+harness.NoBackupsConfig)
	beside.Restore("latest")
	beside.StartFirst()
	r.pullAll(beside.Nodes[0], images)
	trail, err := audittrail.WaitForTrail(beside, beside.Nodes[0], r.testbed.bucket, func(l audittrail.Line) bool { return l.Action == "cluster.restore" })
	if err != nil {
		r.workload.violation("I14 nodes", "%v", err)
	}
	audit.Add(trail)
	beside.Nodes[0].Proc.Kill()
}

// checkAudit checks the audit logs, once they contain the push of the last manifest (I14).
func (r *chaosRun) checkAudit(audit *check.Audit, last string) {
	began := time.Now()
	if err := audittrail.AddTrails(r.testbed.cluster, audit, r.testbed.bucket, func(l audittrail.Line) bool { return l.Digest == last }); err != nil {
		r.workload.violation("I14 nodes", "%v", err)
	}
	verified := check.Finding{Rule: "I14 verify", Text: "pontoon audit verify finds no fault", Judged: 1}
	if err := r.testbed.cluster.Nodes[0].VerifyAudit(); err != nil {
		verified.Broken, verified.Violations = 1, []check.Violation{{Rule: verified.Rule, Where: "at the end", Text: err.Error()}}
	}
	r.workload.rules = check.JoinFindings(r.workload.rules, append(audit.Findings(r.testbed.requests.All(), r.effects, r.trimmed), verified))
	r.t.Logf("checked the audit trails in %v; the backups contain the trails of %d nodes",
		time.Since(began).Round(time.Millisecond), len(audittrail.BackupDirs(r.testbed.bucket)))
}

// checkBucket collects garbage until every bucket holds exactly the blobs that the images need (I2, I4).
func (r *chaosRun) checkBucket(ctx context.Context, images []*poolImage) {
	r.t.Helper()
	needed := map[string]int64{harness.DigestOf(harness.EmptyConfig): int64(len(harness.EmptyConfig))}
	for _, m := range images {
		for _, content := range m.blobs {
			needed[harness.DigestOf(content)] = int64(len(content))
		}
	}
	// Delayed writes create keys that no node knows. They must arrive before they can be collected.
	for _, store := range r.testbed.stores {
		if !r.poll(maxWriteDelay+lateWriteTimeout, func(context.Context) bool { return store.proxy.Pending() == 0 }) {
			r.t.Errorf("%d late requests did not arrive", store.proxy.Pending())
		}
	}
	began := time.Now()
	r.workload.countCheck("I4")
	r.workload.countCheck("I2")
	var err error
	if !r.poll(3*time.Minute, func(context.Context) bool {
		_, err = r.testbed.cluster.Nodes[0].CLI("gc", "run", "--wait", "--delete-leftovers", "--yes")
		for _, store := range r.testbed.stores {
			if wrong := harness.CheckContents(ctx, store.bucket, needed); wrong != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", store.name, wrong))
			}
		}
		return err == nil
	}) {
		r.workload.violation("I4", "the bucket does not come to hold just what is needed: %v", err)
	}
	r.t.Logf("%d images need %d blobs, and the bucket contained only these blobs %v after the run",
		len(images), len(needed), time.Since(began).Round(100*time.Millisecond))
	if out, err := r.testbed.cluster.Nodes[0].CLI("gc", "verify"); err != nil {
		r.workload.violation("I2", "gc verify: %v\n%s", err, out)
	}
}

// checkLeaks checks that the idle nodes have not leaked goroutines or file descriptors (I12).
func (r *chaosRun) checkLeaks() {
	r.t.Helper()
	for _, n := range r.testbed.cluster.Nodes {
		body, err := readDebug(n, "/metrics")
		if err != nil {
			r.t.Errorf("metrics of %s at the end: %v", n.Name, err)
			continue
		}
		m := readMetrics(body)
		for measure, most := range map[string]float64{"go_goroutines": 400, "process_open_fds": 300} {
			if _, reported := m[measure]; !reported {
				r.t.Errorf("%s does not report %s", n.Name, measure)
			}
			r.workload.countCheck("I12")
			if m[measure] > most {
				r.workload.violation("I12", "%s has %s %v at the end, with nobody there; at most %v are its own", n.Name, measure, m[measure], most)
			}
		}
		reported, _ := json.Marshal(map[string]float64{"goroutines": m["go_goroutines"], "fds": m["process_open_fds"], "MiB": m["process_resident_memory_bytes"] / harness.MiB})
		r.t.Logf("%s at the end: %s", n.Name, reported)
	}
}
