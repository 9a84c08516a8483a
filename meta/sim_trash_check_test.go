package meta

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (p endedValue) String() string {
	return fmt.Sprintf("%s:%s=%s, ended at %d", p.Life, p.tag, p.name, p.ended)
}

// prefix returns the key prefix of the value's history entry.
func (p endedValue) prefix() []byte {
	return binary.BigEndian.AppendUint64(addName(p.key(rangeHistory, ""), cmp.Or(p.tag, "@"+digestOfName(p.name).String())), ^p.ended)
}

func rowOf(v *View, p endedValue) (Value, bool) {
	key := v.first(p.prefix(), prefixEnd(p.prefix()))
	if key == nil {
		return Value{}, false
	}
	return v.formerValue(key), true
}

// check checks the invariants that hold at every index. It also restores some values in a dry run.
func (w *trashSim) check() {
	w.view(func(v *View) {
		for _, repository := range simRepositories {
			w.visibleIsWhole(v, w.repos[repository])
		}
		w.heldIsHidden(v)
		for _, p := range w.values {
			if p.released || p.uncertain || p.until <= w.now || w.rng.IntN(4) > 0 {
				continue
			}
			row, _ := rowOf(v, p)
			if !row.Claims() || row.GetUntil()-v.now() != p.until-w.now || Digest(row.GetDigest()) != digestOfName(p.name) {
				w.fail("%v has until %d; history says %v", p, p.until, row.FormerValue)
			}
			w.checkRestorable(v, p, row)
			if s := w.repos[p.Repository]; s.Created > 0 && s.Life != p.Life && !s.hidden {
				w.checkRestoreIntoReusedName(v, p, row)
			}
		}
	})
}

func (w *trashSim) visibleIsWhole(v *View, s repoState) {
	for tag, name := range s.tags {
		if _, err := v.Tag(s.Repository, tag); !s.live[name] || (err != nil) != s.hidden {
			w.fail("%s:%s names %s: there %t, hidden %t, %v", s.Life, tag, name, s.live[name], s.hidden, err)
		}
	}
	for name := range s.live {
		if !s.hidden {
			w.checkPullable(v, inLife{s.Life, name}, nil)
		}
	}
}

// checkPullable checks that a manifest can be pulled completely, with those attachments of it and its platforms that are
// in with.
func (w *trashSim) checkPullable(v *View, m inLife, with map[string]bool) {
	d, a := digestOfName(m.name), artifactOf(m.name)
	_, err := v.Manifest(m.Repository, d)
	if body, _ := v.ManifestBody(d); err != nil || !a.large && string(body) != "body of "+m.name {
		w.fail("%s lacks %s: %q, %v", m.Life, m.name, body, err)
	}
	for _, name := range w.had[m] {
		if blob, err := v.Blob(m.Repository, digestOfName(name)); !w.stored[blob.GetKey()] {
			w.fail("%s of %s lacks %s: %v", m.name, m.Life, name, err)
		}
	}
	for _, child := range a.children {
		w.checkPullable(v, inLife{m.Life, child}, with)
	}
	for _, name := range []string{m.name + "-sbom", m.name + "-signed"} {
		if !with[name] {
			continue
		}
		if listed, _, _ := v.Referrers(m.Repository, d, "", ReferrerCursor{}, 2); len(listed) != 1 {
			w.fail("%s of %s is back without %s", m.name, m.Life, name)
		}
		if w.checkPullable(v, inLife{m.Life, name}, with); !w.repos[m.Repository].live[name] {
			w.seen["signature back"]++
		}
	}
	if tag := w.tag(m.name + ".sig"); with[tag] {
		row, err := v.Tag(m.Repository, tag)
		if err != nil {
			w.fail("%s of %s is back without its signature: %v", m.name, m.Life, err)
		}
		if w.checkPullable(v, inLife{m.Life, catalog[Digest(row.GetDigest())].name}, nil); w.repos[m.Repository].tags[tag] == "" {
			w.seen["signature's tag back"]++
		}
	}
}

// trialTxn returns a transaction that writes to a buffer over the view, without quotas, pins and freezes.
func trialTxn(v *View) *txn {
	t := &txn{}
	t.buf = writeBuffer{base: v.snap, writes: map[string]write{}}
	t.src, t.index, t.clock, t.system, t.rules = &t.buf, v.index, v.ClusterTime(), v.system, v.rules
	for key := range rowsOf(v, rangeQuota, rangePin, rangeFreeze) {
		t.buf.del([]byte(key))
	}
	return t
}

// checkRestoreIntoReusedName restores a value of a deleted repository, in a dry run, into the repository that has its
// name now. Before version 10, every step must be rejected.
func (w *trashSim) checkRestoreIntoReusedName(v *View, p endedValue, row Value) {
	w.trace = append(w.trace, "on trial, into the reused name: "+p.String())
	defer func() { w.trace = w.trace[:len(w.trace)-1] }()
	allowed, plan := w.version >= version10, v.History().Restore
	if allowed {
		plan = v.History().RestoreInto
	}
	steps, err := plan(row, Point{Index: p.since}, v.Index())
	if err != nil {
		w.fail("%v", err)
	}
	t := trialTxn(v)
	for _, step := range steps {
		t.index++
		if _, err := t.execute(restoreStep(step)); allowed && err != nil || !allowed && KindOf(err) != metav1.Kind_KIND_UNKNOWN {
			w.fail("restore at version %d: %v", w.version, err)
		}
	}
	if !allowed {
		w.seen["reused name rejected before version 10"]++
		return
	}
	after := &View{rawView: rawView{rows{src: &t.buf}}, readSnapshot: v.readSnapshot}
	if tag, err := after.Tag(p.Repository, p.tag); p.tag != "" && Digest(tag.GetDigest()) != digestOfName(p.name) {
		w.fail("its tag is %v, %v", tag, err)
	}
	if before, now := heldIn(v), heldIn(after); slices.ContainsFunc(before, func(m inLife) bool { return m.Life == p.Life && !slices.Contains(now, m) }) {
		w.fail("the trash of %s has changed from %v to %v", p.Life, before, now)
	}
	// A manifest that the new repository already has keeps the optional blobs that it has there.
	s, had := w.repos[p.Repository], w.had
	w.had = maps.Clone(had)
	for name := range s.live {
		w.had[inLife{p.Life, name}] = had[inLife{s.Life, name}]
	}
	w.checkPullable(after, p.inLife, p.with)
	if w.had = had; !s.live[p.name] {
		w.seen["whole in a reused name"]++
	}
}

// checkRestorable restores a value in a dry run. A new repository with the same name is deleted first.
func (w *trashSim) checkRestorable(v *View, p endedValue, row Value) {
	t := trialTxn(v)
	w.trace = append(w.trace, "on trial: "+p.String())
	try := func(c *metav1.Command) {
		t.index++
		if _, err := t.execute(c); err != nil {
			w.fail("%s: %v", kindName(c), err)
		}
	}
	after := func() *View { return &View{rawView: rawView{rows{src: &t.buf}}, readSnapshot: v.readSnapshot} }
	s := w.repos[p.Repository]
	if s.Created > 0 && (s.Life != p.Life || s.hidden && !s.restoring) {
		try(w.command("delete-repo limit=1000 repo=" + p.Repository))
	}
	steps, err := after().History().Restore(row, Point{Index: p.since}, v.Index())
	if err != nil {
		w.fail("%v", err)
	}
	begin := &metav1.RestoreRepository{Repository: p.Repository, Life: p.Created}
	try(&metav1.Command{Kind: &metav1.Command_RestoreRepository{RestoreRepository: begin}})
	for _, step := range steps {
		try(restoreStep(step))
	}
	begin.Done = true
	try(&metav1.Command{Kind: &metav1.Command_RestoreRepository{RestoreRepository: begin}})
	if tag, err := after().Tag(p.Repository, p.tag); p.tag != "" && Digest(tag.GetDigest()) != digestOfName(p.name) {
		w.fail("its tag is %v, %v", tag, err)
	}
	if w.checkPullable(after(), p.inLife, p.with); !s.live[p.name] {
		w.seen["held image back"]++
	}
	w.trace = w.trace[:len(w.trace)-1]
}

func heldIn(v *View) (all []inLife) {
	v.History().EachHeld(func(l Life, d Digest, _ *metav1.HeldManifest) error {
		if l.Repository != "z/z" {
			all = append(all, inLife{l, catalog[d].name})
		}
		return nil
	})
	return all
}

// readable reports whether a repository needs a blob, or had it within the grace period.
func (w *trashSim) readable(repository, blob string) bool {
	s := w.repos[repository]
	for name := range s.live {
		if slices.Contains(w.had[inLife{s.Life, name}], blob) {
			return true
		}
	}
	last, ever := w.touched[inRepo{repository, blob}]
	return ever && w.now-last < simGrace
}

func (w *trashSim) heldIsHidden(v *View) {
	for _, m := range heldIn(v) {
		if _, err := v.Manifest(m.Repository, digestOfName(m.name)); err == nil && w.repos[m.Repository].Life == m.Life {
			w.fail("%s of %s is held, and can be pulled", m.name, m.Life)
		}
		for _, blob := range w.had[m] {
			if w.readable(m.Repository, blob) {
				continue
			}
			_, pull := v.Blob(m.Repository, digestOfName(blob))
			_, find := v.MountSource(digestOfName(blob), func(r string) bool { return r == m.Repository })
			_, mount := v.Try(w.command("mount repo=other source=" + m.Repository + " digest=" + blob))
			if w.seen["held layer hidden"]++; pull == nil || find == nil || mount == nil {
				w.fail("%s is only held in %s: pull %v, search %v, mount %v", blob, m.Life, pull, find, mount)
			}
		}
	}
}

// checkMeters recounts the bytes of each project and compares them with its meter (META-12).
func (w *trashSim) checkMeters(v *View, c *metav1.Command) {
	before, counted := w.used, map[inRepo]bool{}
	w.used, w.held = map[string]int64{}, map[string]int64{}
	count := func(into map[string]int64, m inLife) {
		for _, blob := range w.had[m] {
			if at := (inRepo{ProjectOf(m.Repository), blob}); !counted[at] {
				counted[at] = true
				into[at.repository] += sizeOf(blob)
			}
		}
	}
	for _, s := range w.repos {
		for name := range s.live {
			count(w.used, inLife{s.Life, name})
		}
	}
	for _, m := range heldIn(v) {
		count(w.held, m)
	}
	for _, project := range []string{"p", "q"} {
		s, _ := v.Quotas().Of(project)
		switch limit := w.quotas[project].GetBytes(); {
		case s.Counting:
			if len(v.system.GetUnmetered()) > 1 && c.GetPutManifest() != nil {
				w.seen["pushed while counting"]++
			}
		case s.Used != w.used[project] || s.Held != w.held[project]:
			w.fail("project %s has %d used and %d held, its meter says %+v", project, w.used[project], w.held[project], s)
		case limit > 0 && s.Used > max(limit, before[project]):
			w.fail("project %s has grown to %d, beyond %d", project, s.Used, limit)
		}
	}
}

// onlyClaimedIsHeld checks that everything in the trash has a claim. No cleanup task may be pending.
func (w *trashSim) onlyClaimedIsHeld(v *View) {
	for _, m := range heldIn(v) {
		if !slices.ContainsFunc(w.values, func(p endedValue) bool {
			return p.Life == m.Life && !p.released && w.now < max(p.until, p.frozenUntil) && below(p.name, m.name, false)
		}) {
			w.fail("%s of %s is held for no value", m.name, m.Life)
		}
	}
	for _, p := range w.values {
		project := ProjectOf(p.Repository)
		limit := w.quotas[project].GetHeld()
		if w.tidied < w.doubled[project] {
			limit *= 2
		}
		evictable := p.moved && !p.released && !p.uncertain && w.now < p.until && w.tidied >= p.frozenUntil
		if limit > 0 && w.held[project] > limit && evictable && !w.keptAnyway(p) {
			w.fail("%v stays in a trash that is beyond its quota", p)
		}
	}
}

// onlyNeededIsKept checks that garbage collection has left no unneeded blob.
func (w *trashSim) onlyNeededIsKept(v *View) {
	held := heldIn(v)
	for _, blob := range simBlobs {
		if v.blob(digestOfName(blob)) != nil && !slices.ContainsFunc(simRepositories, func(r string) bool { return w.readable(r, blob) }) &&
			!slices.ContainsFunc(held, func(m inLife) bool { return slices.Contains(w.had[m], blob) }) {
			w.fail("nothing needs %s, and it stays", blob)
		}
	}
}
