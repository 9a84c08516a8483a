package meta

import (
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The simulation has its own garbage collector instead of cluster/gc. It is a minimal implementation of the rules that a
// collector must follow, so that each rule can be disabled.

// simStore is the object store, which clusters may share.
type simStore struct {
	objects map[string][]byte
	// parts holds the parts of open multipart uploads, by "key id".
	parts map[string]map[int32][]byte
	// dates are the modification times of the objects, by the store's own clock, now.
	dates map[string]int64
	now   int64
	mark  ownerMark
	// sweptByOwner holds the keys that the store's owner deleted because its metadata had marked them for deletion.
	sweptByOwner map[string]bool
	// optionals holds the optional blobs of each manifest.
	optionals optionals
	// seen counts the actions and results of all clusters.
	seen map[string]int
}

// ownerMark is the ownership marker: the cluster that may delete objects, and the index up to which it may have done so
// (GC-9).
type ownerMark struct {
	cluster string
	swept   uint64
}

func (b *simStore) write(key string, data []byte) {
	b.objects[key], b.dates[key] = data, b.now
}

// raiseMark writes the ownership marker conditionally. Every deletion must be preceded by it.
func (w *world) raiseMark(swept uint64) bool {
	if w.mark.cluster != w.cluster && w.broken != "GC-9 owner" {
		return false
	}
	if w.broken != "GC-9 swept" {
		w.mark.swept = max(w.mark.swept, swept)
	}
	return true
}

// orphanMinAge is the age, by the store's clock, below which the orphan sweep skips an object (GC-7).
const orphanMinAge = 600 * second

// collector is the state of garbage collection between steps: stale scan results and deletions in flight.
type collector struct {
	found    []Digest
	untagged []UntaggedManifest
	// deletes may take effect at any later time, and more than once.
	deletes []deletion
	// deleted are the marked keys whose deletion the store has confirmed.
	deleted []string
	// listed and known are the two inputs of the orphan sweep: the store's listing and the metadata.
	listed map[string]int64
	known  func(key string) bool
	// wrong describes a deletion that violated a rule.
	wrong string
}

// deletion is one delete request. It maps each key to the index at which it was marked, or to 0 for an orphan.
type deletion struct {
	keys  map[string]uint64
	again bool
}

// collect performs one random step of garbage collection.
func (w *world) collect() {
	switch w.rng.IntN(12) {
	case 0:
		w.cycle()
	case 1, 2:
		w.markUnneeded()
	case 3:
		w.condemn()
	case 4:
		w.findUntagged()
	case 5:
		w.deleteUntagged()
	case 6, 7:
		w.sweep()
	case 8, 9:
		w.delete()
	case 10:
		w.forget()
	case 11:
		w.sweepOrphans()
	}
}

// running returns the ID of the running cycle, or 0.
func (w *world) running() uint64 {
	v := w.state.View()
	defer v.Close()
	return v.collection().GetRunning().GetBegun().GetIndex()
}

func (w *world) cycle() {
	if id := w.running(); id != 0 {
		w.proposeOne(&metav1.Command{Kind: &metav1.Command_AdvanceCycle{AdvanceCycle: &metav1.AdvanceCycle{Cycle: id, Outcome: metav1.CycleOutcome(w.rng.IntN(3)), Count: &metav1.CycleCount{Marked: 1}}}})
		return
	}
	c := &metav1.BeginCycle{Trigger: metav1.CycleTrigger_CYCLE_TRIGGER_SCHEDULE, Untagged: w.rng.IntN(4) > 0}
	if w.rng.IntN(2) == 0 {
		w.proposeOne(&metav1.Command{Kind: &metav1.Command_RequestCycle{RequestCycle: &metav1.RequestCycle{}}})
		c.Trigger = metav1.CycleTrigger_CYCLE_TRIGGER_REQUEST
	}
	w.proposeOne(&metav1.Command{Kind: &metav1.Command_BeginCycle{BeginCycle: c}})
}

// markUnneeded finds the unneeded blobs, in pages of random size, and keeps them for a later step.
func (w *world) markUnneeded() {
	v := w.state.View()
	defer v.Close()
	w.found = nil
	var after Digest
	for done := false; !done; {
		rows, next, end, _, err := v.Unneeded(after, 1+w.rng.IntN(3), 1+w.rng.IntN(3))
		if err != nil {
			w.t.Fatal(err)
		}
		for _, r := range rows {
			w.found = append(w.found, r.Digest)
		}
		after, done = next, end
	}
}

func (w *world) condemn() {
	c := &metav1.CondemnBlobs{Cycle: w.running()}
	for _, d := range w.found {
		c.Digests = append(c.Digests, d.Bytes())
	}
	// Add a random blob that the view did not find. Apply must check it.
	c.Digests = append(c.Digests, digestOf(string(worldContents[w.rng.IntN(len(worldContents))])).Bytes())
	w.proposeOne(&metav1.Command{Kind: &metav1.Command_CondemnBlobs{CondemnBlobs: c}})
}

func (w *world) findUntagged() {
	v := w.state.View()
	defer v.Close()
	rows, _, _, _, err := v.Untagged(UntaggedCursor{}, 1+w.rng.IntN(20), 100)
	if err != nil {
		w.t.Fatal(err)
	}
	w.untagged = rows
	// Add a random manifest that the view did not find. Apply must check it.
	repository := w.repository()
	if all, _, err := v.Manifests(repository, "", 100); err == nil && len(all) > 0 {
		w.untagged = append(w.untagged, UntaggedManifest{Repository: repository, Digest: all[w.rng.IntN(len(all))].Digest})
	}
}

// deleteUntagged proposes the deletion of the manifests that were found, and checks that none that must stay was deleted.
func (w *world) deleteUntagged() {
	repository := w.repository()
	c := &metav1.DeleteUntagged{Cycle: w.running(), Repository: repository}
	reasons := map[Digest]string{}
	v := w.state.View()
	defer v.Close()
	for _, m := range w.untagged {
		if m.Repository == repository {
			c.Digests = append(c.Digests, m.Digest.Bytes())
			reasons[m.Digest] = w.mustStay(v, repository, m.Digest)
		}
	}
	w.proposeOne(&metav1.Command{Kind: &metav1.Command_DeleteUntagged{DeleteUntagged: c}})
	after := w.state.View()
	defer after.Close()
	for d, reason := range reasons {
		if reason != "" && v.manifest(repository, d) != nil && after.manifest(repository, d) == nil {
			w.wrong = "an untagged manifest was deleted, although " + reason
		}
	}
}

// mustStay returns why a manifest must not be collected, or "". It uses full scans and the simulation's own records.
func (w *world) mustStay(v *View, repository string, d Digest) (reason string) {
	v.scan(nameKey(nil, rangeTag, repository), nil, func(k, value []byte) bool {
		var row metav1.Tag
		if v.decode(k, value, &row) && Digest(row.GetDigest()) == d {
			reason = "a tag names it"
		}
		return true
	})
	v.scan(nameKey(nil, rangeManifest, repository), nil, func(k, value []byte) bool {
		var row metav1.Manifest
		if v.decode(k, value, &row) && slices.ContainsFunc(row.GetChildren(), func(c []byte) bool { return Digest(c) == d }) {
			reason = "an index names it"
		}
		return true
	})
	if reason == "" && v.system.GetVersion() >= version4 && w.signed(v, repository, d) {
		reason = "a tagged manifest refers to it"
	}
	subject := Digest(v.manifest(repository, d).GetSubject())
	name := repository + " " + string(subject)
	switch {
	case subject == "" || reason != "":
	case v.manifest(repository, subject) != nil:
		reason = "its subject lives"
	case !w.everPresent[name]:
		reason = "its subject never came"
	case w.clock-w.deletedAt[name] < worldSettings().GetGrace():
		reason = "its subject has only just gone"
	}
	return reason
}

// signed reports whether a tagged manifest refers to d, directly or through other referrers.
func (w *world) signed(v *View, repository string, d Digest) (yes bool) {
	v.scan(nameKey(nil, rangeManifest, repository), nil, func(k, value []byte) bool {
		var row metav1.Manifest
		if v.decode(k, value, &row) && Digest(row.GetSubject()) == d {
			m := Digest(k[len(nameKey(nil, rangeManifest, repository)):])
			tags, err := v.TagsOf(repository, m, 1)
			yes = yes || err == nil && len(tags) > 0 || w.signed(v, repository, m)
		}
		return !yes
	})
	return yes
}

// sweep reads the keys that may be deleted, raises the ownership marker, and starts their deletion.
func (w *world) sweep() {
	v := w.state.View()
	defer v.Close()
	keys := map[string]uint64{}
	var swept uint64
	after := ""
	for done := false; !done; {
		rows, next, end, err := v.Condemned("main", after, 1+w.rng.IntN(10))
		if err != nil {
			w.t.Fatal(err)
		}
		after, done = next, end
		for _, k := range rows {
			if stay := w.without(k.Stay); stay.IsDue() && w.rng.IntN(3) > 0 {
				keys[k.Key] = k.GetIndex()
				swept = max(swept, k.GetIndex())
			}
		}
	}
	if len(keys) > 0 && w.raiseMark(swept) {
		w.deletes = append(w.deletes, deletion{keys: keys})
	}
}

func (w *world) without(s Stay) Stay {
	switch w.broken {
	case "GC-6 index":
		s.Backup = ""
	case "GC-6 delay":
		s.Until = 0
	}
	return s
}

// delete completes a random deletion in flight, however old it is.
func (w *world) delete() {
	if len(w.deletes) == 0 {
		return
	}
	i := w.rng.IntN(len(w.deletes))
	d := w.deletes[i]
	if d.again || w.rng.IntN(3) > 0 {
		w.deletes = slices.Delete(w.deletes, i, i+1)
	} else {
		w.deletes[i].again = true // the response was lost, or the request was sent twice
	}
	for key, index := range d.keys {
		w.deleteObject(key, index)
	}
}

func (w *world) deleteObject(key string, index uint64) {
	if _, ok := w.objects[key]; ok {
		if bad := w.mustBeRestorable(key, index); bad != "" {
			w.wrong = bad
		}
		delete(w.objects, key)
	}
	for upload := range w.parts {
		if strings.HasPrefix(upload, key+" ") {
			delete(w.parts, upload)
		}
	}
	if index > 0 {
		w.deleted = append(w.deleted, key)
		if w.cluster == w.mark.cluster {
			w.sweptByOwner[key] = true
		}
	}
}

// forget deletes the rows of deleted objects, which must never be rejected.
func (w *world) forget() {
	slices.Sort(w.deleted)
	w.deleted = slices.Compact(w.deleted)
	c := &metav1.ForgetKeys{Store: "main", Keys: w.deleted[:min(len(w.deleted), 1+w.rng.IntN(10))]}
	r, ok := w.proposeOne(&metav1.Command{Kind: &metav1.Command_ForgetKeys{ForgetKeys: c}})
	if !ok && w.broken == "" {
		w.wrong = "keys that are gone cannot be forgotten: " + r.GetRefusal().GetMessage()
	}
	w.deleted = w.deleted[len(c.GetKeys()):]
}

// sweepOrphans lists the store, then reads the metadata, then deletes the objects that the metadata does not know (GC-7).
// With that rule disabled, it reads the metadata first and ignores the age of objects.
func (w *world) sweepOrphans() {
	list := func() {
		w.listed = map[string]int64{}
		for key := range w.objects {
			w.listed[key] = w.dates[key]
		}
	}
	first, second := list, func() {
		if w.known = w.readKnownKeys(); w.defersUploads() && w.broken != "GC-7 cycle" && w.running() == 0 {
			w.known = func(string) bool { return true }
		}
	}
	if w.broken == "GC-7 order" {
		first, second = second, first
	}
	if w.listed == nil && w.known == nil {
		first()
		return
	}
	second()
	keys := map[string]uint64{}
	for key, date := range w.listed {
		own := strings.HasPrefix(key, w.epoch+"/") || w.broken == "GC-7 epoch"
		if own && (w.now-date >= orphanMinAge || w.broken == "GC-7 order") && !w.known(key) {
			keys[key] = 0
		}
	}
	w.listed, w.known = nil, nil
	if len(keys) > 0 && w.raiseMark(0) {
		w.deletes = append(w.deletes, deletion{keys: keys})
	}
}

// readKnownKeys returns a function that reports whether the metadata has a key, or an open upload may still add it.
func (w *world) readKnownKeys() func(key string) bool {
	v := w.state.View()
	defer v.Close()
	keys, open := map[string]bool{}, map[string]bool{}
	rows, _, err := v.Objects("main", "", "", 1_000_000)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, r := range rows {
		keys[r.Key] = true
	}
	uploads, _, err := v.Uploads("", 1_000_000)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, u := range uploads {
		open[u.ID] = u.GetOutcome() == 0 && v.ClusterTime() < u.GetExpires()
	}
	return func(key string) bool { return keys[key] || open[strings.Split(key, "/")[1]] }
}
