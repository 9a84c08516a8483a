package jira

import (
	"errors"
	"fmt"
	"runtime"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// BenchmarkPlan measures one comparison, without its throttle, for 100,000 tagged images with three severe vulnerabilities
// each. Half of the images are in one repository, and the others in 10,000 repositories.
func BenchmarkPlan(b *testing.B) {
	w := &harness{t: b}
	var err error
	w.store, err = kv.Open(b.TempDir(), kv.Options{})
	w.must(err)
	w.initCluster(meta.NewestVersion)
	w.open()
	defer func() { w.must(errors.Join(w.Close(), w.store.Close())) }()
	w.do(`set_scanners {scanners {name: "s"}}`)
	for i := range 100_000 {
		repository := "a/large"
		if i >= 50_000 {
			repository = fmt.Sprint("a/small", i/5)
		}
		w.scanned(repository, fmt.Sprint("v", i), fmt.Sprint(i), "CVE-1/HIGH", "CVE-2/HIGH", fmt.Sprintf("CVE-3-%d/CRITICAL", i%1000))
	}
	j := New(Config{Ledger: w.Solo, Severity: metav1.Severity_SEVERITY_HIGH})
	var p *pass
	b.ReportAllocs()
	for b.Loop() {
		p = &pass{Job: j}
		w.must(p.plan(b.Context(), func() error { return nil }))
	}
	var memory runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	b.ReportMetric(float64(memory.HeapAlloc)/1e6, "heap-MB")
	if len(p.tasks) != maxTasks || p.waiting != 1002+10_000*7 {
		b.Errorf("%d tasks for %d vulnerabilities", len(p.tasks), p.waiting)
	}
}
