package meta

import (
	"fmt"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// stateWithTags returns a state on disk in which each tag has its own image, half of them in one repository. A tenth were
// pulled, and pull counts were lost once. It has only the rows that a retention plan reads.
func stateWithTags(b *testing.B, tags int) *State {
	store, err := kv.Open(b.TempDir(), kv.Options{})
	closed(b, err)
	b.Cleanup(func() { closed(b, store.Close()) })
	set := func(key []byte, row proto.Message) {
		value, err := encoding.Marshal(row)
		closed(b, err)
		closed(b, store.Set(key, value))
	}
	s, err := Open(store)
	closed(b, err)
	b.Cleanup(func() { closed(b, s.Close()) })
	for i := range tags {
		d, repository := digestOf(fmt.Sprint(i)), fmt.Sprint("plan/app", i%2*(i%100))
		pushed := &metav1.Stamp{Index: uint64(i), ClusterTime: -2 * hour, WallTime: 1 << 60, Actor: "robot:builds"}
		set(nameKey(nil, rangeRepository, repository), &metav1.Repository{Created: pushed})
		set(tagKey(nil, repository, fmt.Sprint("dev-", i)), &metav1.Tag{Digest: d.Bytes(), Revision: uint64(i), Pushed: pushed})
		row := &metav1.Manifest{Pushed: pushed, MediaType: "application/vnd.oci.image.manifest.v1+json"}
		for layer := range 8 {
			row.Blobs = append(row.Blobs, digestOf(fmt.Sprint(i, layer)).Bytes())
		}
		if set(inRepository(nil, rangeManifest, repository, d), row); i%10 == 0 {
			set(inRepository(nil, rangePulls, repository, d), &metav1.Pulls{Count: 1, LastIndex: uint64(tags)})
		}
	}
	set(prefixKey(nil, rangeRetentionState), &metav1.RetentionState{PullsLost: &metav1.Stamp{Index: uint64(tags * 9 / 10), ClusterTime: -2 * hour}})
	set(prefixKey(nil, rangeRetention), &metav1.RetentionPolicy{Rules: []*metav1.RetentionRule{
		{Name: "builds", Repositories: []string{"plan/**"}, Tags: []string{"dev-*"}, KeepNewest: 10, KeepPulled: hour, DeleteAfter: proto.Int64(0)},
		{Name: "releases", Repositories: []string{"plan/**"}, Tags: []string{"v*"}, KeepPulled: hour, DeleteAfter: proto.Int64(0)},
	}})
	mustApply(b, s, entryOf(b, 1, initCommands()...))
	return s
}

// BenchmarkPlan evaluates 100,000 tags against rules on pulls, without pauses.
func BenchmarkPlan(b *testing.B) {
	const tags = 100_000
	v := stateWithTags(b, tags).View()
	defer v.Close()
	cpu := func() float64 {
		var used syscall.Rusage
		closed(b, syscall.Getrusage(syscall.RUSAGE_SELF, &used))
		return float64(used.Utime.Nano()+used.Stime.Nano()) / 1e6
	}
	r, err := v.Retention()
	closed(b, err)
	b.ReportAllocs()
	before := cpu()
	for b.Loop() {
		judged := 0
		for after, more := "", true; more; more = after != "" {
			var page []Judgement
			page, after, err = r.JudgeSome(policy.Everything, after, func() error { return nil })
			closed(b, err)
			for _, j := range page {
				judged += len(j.Verdicts)
			}
		}
		if judged != tags {
			b.Fatalf("%d of %d tags were judged", judged, tags)
		}
	}
	b.ReportMetric((cpu()-before)/float64(b.N), "ms-of-CPU/op")
}
