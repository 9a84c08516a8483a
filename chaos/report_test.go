package chaos

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// verdict is the result of TestChaos, which TestMain prints last.
var verdict struct {
	ran bool
	check.Verdict
}

// close evaluates the run and reports the results, however the test ended.
func (r *chaosRun) close() {
	if r.took == 0 {
		r.took = time.Since(r.began)
	}
	o := &check.Outcomes{
		Run: check.Run{Seed: r.nemesis.plan.seed, Began: r.workload.history.Began()}, Took: r.took, Faults: r.workload.history.Faults(),
		Judgement: r.workload.judgement, Others: append(r.badExits(), r.workload.violations()...), Findings: r.workload.rules, Required: requiredInvariants,
	}
	if hasRegionStores() {
		o.Required = slices.Concat(o.Required, regionInvariants)
	}
	for _, s := range r.workload.history.Samples() {
		if s.Class != guardClass && s.Class != sentinelClass {
			o.Samples = append(o.Samples, s)
		}
	}
	if r.watcher != nil {
		o.Findings = check.JoinFindings(o.Findings, check.CheckInvariants(r.watcher.facts()))
		o.Findings = check.JoinFindings(o.Findings, []check.Finding{{Rule: "I13", Judged: r.watcher.sentinelReads}}) // its violations are in Others
	}
	effects := &check.Facts{Writes: r.workload.history.Writes(), Effects: r.effects, EffectsTrimmed: r.trimmed}
	if r.workload.history.Flush() != nil { // with an incomplete history, no write is known to be unique
		effects.Writes = nil
	}
	o.Findings = check.JoinFindings(o.Findings, check.CheckInvariants(effects))
	left := r.workload.history.Take(nil)
	o.Findings = check.JoinFindings(o.Findings, check.CheckInvariants(&check.Facts{Operations: left, Absences: r.testbed.absences.since(r.workload.history.Began())}))
	o.Findings = check.JoinFindings(o.Findings, r.workload.observed())
	o.Findings = check.JoinFindings(o.Findings, r.workload.policies.findings())
	o.Notes = []string{fmt.Sprintf("-chaos.seed=%d -chaos.duration=%v -chaos.faults=%s -chaos.regions=%d -chaos.shared=%v",
		r.nemesis.plan.seed, r.duration, *chaosFaults, *chaosRegions, *chaosShared),
		r.images.count.String(), fmt.Sprintf("faults: %v; without a target: %v", r.nemesis.kinds, r.nemesis.missed)}
	o.History = r.workload.history.Flush()
	r.history.Close()
	r.logStatistics(o)
	if o.Short = r.duration < minFullRun; o.Short { // too short to exercise every invariant or to measure a rate
		o.Required = nil
	}
	for model, n := range check.CheckLinear(left, 0).Models { // the models check only whole epochs
		o.Void = append(o.Void, fmt.Sprintf("%d operations on %s are of no season that was judged", n.Operations, model))
	}
	if !r.ended {
		o.Void = append(o.Void, "it did not end")
	}
	if r.t.Failed() && len(o.Violations()) == 0 {
		o.Void = append(o.Void, "the suite failed")
	}
	verdict.Verdict = o.Verdict()
	if err := writeReport(o, r.testbed.dir); err != nil {
		r.t.Error(err)
		verdict.Void = append(verdict.Void, "the report could not be written")
	}
	printed := map[string]int{} // by rule, so that a frequent violation does not hide the others
	for _, one := range o.Violations() {
		printed[one.Rule]++
		if printed[one.Rule] <= 15 {
			r.t.Errorf("%v\n\t%s", one, strings.Join(one.Evidence, "\n\t"))
		}
	}
	if !verdict.Passed() {
		r.t.Errorf("%v", verdict.Verdict)
	}
}

// badExits returns a violation for each process of the run that exited unexpectedly, exited in the wrong way, or failed to exit.
func (r *chaosRun) badExits() (found []check.Violation) {
	for _, n := range *r.testbed.cluster.AllNodes {
		for _, p := range append(n.EarlierProcs, n.Proc) {
			if p == nil { // never started
				continue
			}
			if text := p.BadExit(); text != "" {
				found = append(found, check.Violation{Rule: "end", Where: n.Name, Text: text})
			}
		}
	}
	logs, err := filepath.Glob(filepath.Join(r.testbed.dir, "*.log"))
	if err != nil || len(logs) == 0 {
		r.t.Errorf("no node has left a log: %v", err)
	}
	for _, name := range logs {
		log, err := os.ReadFile(name)
		if err != nil {
			r.t.Error(err)
		}
		if n := bytes.Count(log, []byte("the node did not shut down in time and is forced to exit")); n > 0 { // logged by the node's shutdown watchdog
			found = append(found, check.Violation{Rule: "end", Where: filepath.Base(name), Text: fmt.Sprintf("cut itself off %d times", n)})
		}
	}
	return found
}

// writeReport writes report.html.
func writeReport(o *check.Outcomes, dir string) error {
	f, err := os.Create(filepath.Join(dir, "report.html"))
	if err != nil {
		return err
	}
	return errors.Join(o.WriteReport(f), f.Close())
}

// requiredInvariants are the invariants that a run of at least minFullRun must have exercised.
var requiredInvariants = []string{"tags", "manifests", "locks", "I1", "I2", "I3", "I4", "I5", "I6 nodes", "I6 answers", "I8", "I9 requests", "I9 writes", "I11", "I12", "I13",
	"I14 nodes", "I14 clients", "I14 verify", "I16", "I17", "I18", "I19", "I20 content", "I20 convergence"}

// regionInvariants are also required if each region has a store.
var regionInvariants = []string{"I21", "I22", "I23"}

// minFullRun is the minimum duration of a run that is VOID if it has not exercised enough.
const minFullRun = time.Minute

// logStatistics logs the statistics of the run, and fails the test if the run exercised too little.
func (r *chaosRun) logStatistics(o *check.Outcomes) {
	r.t.Logf("%d requests in %v, %.0f a second; %v", len(o.Samples), r.took.Round(time.Second), float64(len(o.Samples))/r.took.Seconds(), r.images.count)
	r.t.Logf("%d faults: %v; without a target: %v; healthy again: p50 %v, longest %v", r.nemesis.done, r.nemesis.kinds, r.nemesis.missed,
		harness.Percentile(r.healed, 50).Round(time.Millisecond), harness.Percentile(r.healed, 100).Round(time.Millisecond))
	for _, store := range r.testbed.stores {
		r.t.Logf("requests to the store %s: %v; affected by faults: %+v", store.name, store.proxy.Requests(), store.proxy.Counts())
	}
	r.t.Logf("%d cycles of garbage collection deleted %d keys; failed: %v", r.gc.cycles, r.gc.keys, harness.FirstN(slices.Sorted(maps.Keys(r.gc.failed)), 5))
	r.t.Log(&harness.Stalls)
	for kind := range r.nemesis.kinds {
		gaps := check.WriteGaps(o.Samples, o.Faults, func(f check.Fault) bool { return f.Name == kind })
		r.t.Logf("longest time without an acknowledged write around %d of %s: p50 %v, p99 %v, longest %v", gaps.Faults, kind,
			gaps.P50.Round(time.Millisecond), gaps.P99.Round(time.Millisecond), gaps.Longest.Round(time.Millisecond))
	}
	for _, row := range check.Availability(o.Samples, o.Faults) {
		r.t.Logf("availability %-20s %-16s %7d requests %5d failed, p50 %v, p99 %v, longest until one succeeded %v", row.Window, row.Class, row.Attempts, row.Failed,
			row.P50.Round(time.Millisecond), row.P99.Round(time.Millisecond), row.Longest.Round(time.Millisecond))
	}
	r.t.Logf("checked: %v in %v, %d not decided in time",
		r.workload.judgement.Models, r.workload.judgement.Took.Round(time.Millisecond), r.workload.judgement.Undecided())
	for _, f := range o.Findings {
		if f.Judged > 0 {
			r.t.Logf("%s, %s: %d judged, %d broken", f.Rule, f.Text, f.Judged, f.Broken)
		}
	}
	if !r.exercisedEnough() {
		r.t.Error("part of the load or all faults were missing, so the run proves nothing")
	}
}
