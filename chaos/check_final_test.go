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

// finalChecks judges what is left, once all faults are healed and nobody works any more.
func (r *chaosRun) finalChecks() {
	t, d := r.t, r.a.d
	t.Helper()
	d.WaitHealthy(harness.SettleTimeout)
	d.WaitConverged()
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	v := r.seasons.janitor
	for _, m := range r.shelf.held(limbo) { // nobody knows; now it is away
		v.deleteLimbo(ctx, r.shelf, m)
	}
	images := r.shelf.held(here)
	for _, n := range d.Nodes {
		r.pullAll(n, images)
	}
	audit, last := check.NewAudit(), small("the last change", 0)
	if !r.within(harness.SettleTimeout, func(ctx context.Context) bool { return v.put(ctx, "fixed", last) }) {
		t.Fatal("the last push does not succeed")
	}
	r.restored(images, audit)
	r.bucketHolds(ctx, images)
	for _, n := range d.Nodes {
		r.pullAll(n, images)
	}
	d.WaitConverged()
	r.bandsHold()
	var err error
	if r.effects, r.trimmed, err = readEffects(d.Nodes[0].Faults); err != nil {
		t.Errorf("%s: %v", d.Nodes[0].Name, err)
	}
	if !slices.ContainsFunc(r.effects, func(e check.Effect) bool { return e.Kind == check.TagPut }) {
		t.Error("the ledger's events tell of no tag that was written")
	}
	r.audited(audit, harness.DigestOf(last))
	t.Logf("at the end %d images are there, whole on %d nodes", len(images), len(d.Nodes))
	if len(images) == 0 {
		t.Error("no image is left: the end shows nothing")
	}
	r.ended = true
}

func (v *workloadClient) deleteLimbo(ctx context.Context, s *imagePool, m *poolImage) {
	if v.until(ctx, func() bool {
		_, o := v.do(ctx, check.Operation{Class: check.Delete, Kind: "image-delete", Repo: "images", Key: m.repo + ":" + m.tag, Input: m.digest},
			request{method: http.MethodDelete, path: "/v2/" + m.repo + "/manifests/" + m.digest})
		v.explain(o, http.StatusAccepted, http.StatusNotFound)
		return o.Status == http.StatusAccepted || o.Status == http.StatusNotFound
	}) {
		s.set(m, away)
	}
}

// pullAll pulls images from one node, byte for byte (I1).
func (r *chaosRun) pullAll(n *harness.Node, images []*poolImage) {
	const parallel = 6
	var group sync.WaitGroup
	for p := range parallel {
		group.Go(func() {
			from := harness.NewClient(n.URL())
			defer from.HTTP.CloseIdleConnections()
			for i := p; i < len(images); i += parallel {
				m := images[i]
				r.c.looked("I1")
				digest, err := from.PullImage(context.Background(), m.repo, m.tag)
				if err == nil && digest != m.digest {
					err = fmt.Errorf("it is %s, pushed was %s", digest, m.digest)
				}
				if err != nil {
					r.c.violated("I1", "at the end %s:%s from %s: %v", m.repo, m.tag, n.Name, err)
				}
			}
		})
	}
	group.Wait()
}

// restored takes a backup, restores it beside the cluster, pulls all images from there, and reads its audit trail.
func (r *chaosRun) restored(images []*poolImage, audit *check.Audit) {
	r.t.Helper()
	if _, err := r.a.d.Nodes[0].CLI("snapshot", "save"); err != nil {
		r.c.violated("backup", "a backup at the end: %v", err)
		return
	}
	beside := r.a.d.Sibling("drill", harness.NoBackupsConfig)
	beside.Restore("latest")
	beside.StartFirst()
	r.pullAll(beside.Nodes[0], images)
	trail, err := audittrail.WaitForTrail(beside, beside.Nodes[0], r.a.bucket, func(l audittrail.Line) bool { return l.Action == "cluster.restore" })
	if err != nil {
		r.c.violated("I14 nodes", "%v", err)
	}
	audit.Add(trail)
	beside.Nodes[0].Proc.Kill()
}

// audited judges the audit trails, once they have the push of the last manifest (I14).
func (r *chaosRun) audited(audit *check.Audit, last string) {
	began := time.Now()
	if err := audittrail.AddTrails(r.a.d, audit, r.a.bucket, func(l audittrail.Line) bool { return l.Digest == last }); err != nil {
		r.c.violated("I14 nodes", "%v", err)
	}
	verified := check.Finding{Rule: "I14 verify", Text: "pontoon audit verify finds no fault", Judged: 1}
	if err := r.a.d.Nodes[0].VerifyAudit(); err != nil {
		verified.Broken, verified.Violations = 1, []check.Violation{{Rule: verified.Rule, Where: "at the end", Text: err.Error()}}
	}
	r.c.rules = check.JoinFindings(r.c.rules, append(audit.Findings(r.a.asks.All(), r.effects, r.trimmed), verified))
	r.t.Logf("the audit trails were judged in %v; the backups have those of %d nodes", time.Since(began).Round(time.Millisecond), len(audittrail.BackupDirs(r.a.bucket)))
}

// bucketHolds collects until the bucket holds what the images need and no more (I2, I4).
func (r *chaosRun) bucketHolds(ctx context.Context, images []*poolImage) {
	r.t.Helper()
	needed := map[string]int64{harness.DigestOf(harness.EmptyConfig): int64(len(harness.EmptyConfig))}
	for _, m := range images {
		for _, content := range m.blobs {
			needed[harness.DigestOf(content)] = int64(len(content))
		}
	}
	// What is late arrives under keys that nobody knows: it must be there to be collected.
	if !r.within(lateAtMost+lateAnswer, func(context.Context) bool { return r.a.s3.Pending() == 0 }) {
		r.t.Errorf("%d late requests did not arrive", r.a.s3.Pending())
	}
	began := time.Now()
	r.c.looked("I4")
	r.c.looked("I2")
	var err error
	if !r.within(3*time.Minute, func(context.Context) bool {
		_, gcErr := r.a.d.Nodes[0].CLI("gc", "run", "--wait")
		err = errors.Join(gcErr, r.a.bucket.CheckContents(ctx, needed))
		return err == nil
	}) {
		r.c.violated("I4", "the bucket does not come to hold just what is needed: %v", err)
	}
	r.t.Logf("%d images need %d blobs, and the bucket held just these %v after the run", len(images), len(needed), time.Since(began).Round(100*time.Millisecond))
	if out, err := r.a.d.Nodes[0].CLI("gc", "verify"); err != nil {
		r.c.violated("I2", "gc verify: %v\n%s", err, out)
	}
}

// bandsHold demands that nodes need at the end what they needed under load, or less (I12).
func (r *chaosRun) bandsHold() {
	r.t.Helper()
	for _, n := range r.a.d.Nodes {
		body, err := harness.HTTPGet("http://"+n.DebugAddr+"/metrics", 5*time.Second)
		if err != nil {
			r.t.Errorf("metrics of %s at the end: %v", n.Name, err)
			continue
		}
		m := readMetrics(body)
		for measure, most := range map[string]float64{"go_goroutines": 400, "process_open_fds": 300} {
			if _, told := m[measure]; !told {
				r.t.Errorf("%s does not tell %s", n.Name, measure)
			}
			r.c.looked("I12")
			if m[measure] > most {
				r.c.violated("I12", "%s has %s %v at the end, with nobody there; at most %v are its own", n.Name, measure, m[measure], most)
			}
		}
		told, _ := json.Marshal(map[string]float64{"goroutines": m["go_goroutines"], "fds": m["process_open_fds"], "MiB": m["process_resident_memory_bytes"] / harness.MiB})
		r.t.Logf("%s at the end: %s", n.Name, told)
	}
}
