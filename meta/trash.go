package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A manifest that leaves its repository is held for as long as something claims it: a former value within its window, or a
// held index that names it. It has a row of its own then, with its body, and a hold on each blob (META-11). Garbage collection
// counts a hold as need. Nothing that reads or mounts looks at one, so held content cannot be pulled.
//
//	live ── dropped, claimed ──► held ── last claim ends ──► (none)
//	  ▲─── pushed again, restored ──┘

// trash has the rules of history and of what it holds.
type trash struct{ *contents }

func (t *contents) trash() trash { return trash{t} }

func (r *rows) held(l Life, d Digest) *metav1.HeldManifest {
	row := &metav1.HeldManifest{}
	if !r.read(l.key(rangeHeld, d), row) {
		return nil
	}
	return row
}

// claimants calls fn with the former values that claim a manifest, until it answers false.
func (r *rows) claimants(l Life, d Digest, fn func(Value) bool) {
	prefix := l.key(rangeClaim, d)
	r.scan(append(prefix, rangeHistory), nil, func(k, _ []byte) bool { return fn(r.formerValue(k[len(prefix):])) })
}

// take holds a manifest that is about to be dropped, if anything claims it.
func (t trash) take(repository string, d Digest, row *metav1.Manifest) {
	if !t.remembers() {
		return
	}
	l := t.life(repository)
	if t.cause.GetForEver() {
		t.claimants(l, d, func(v Value) bool {
			t.release(v, metav1.Release_RELEASE_EMPTIED)
			return true
		})
	} else if len(row.GetSubject()) > 0 || t.deletedAlone(l, d) {
		t.end(l, "", t.valueOf(repository, &metav1.Tag{Digest: d.Bytes(), Pushed: row.GetPushed()}), t.cause.GetEnding())
	}
	if !t.any(l.key(rangeClaim, d)) {
		return
	}
	held := t.pack(repository, d, row)
	held.Dropped, held.Fetched = t.stamp(), fetched(t.repository(repository))
	held.Vouched = vouched(t.verdict(repository, d), nil)
	t.put(l.key(rangeHeld, d), held)
	t.rowsOfHeld(l, d, held, t.mark, 1)
	t.enqueue(l, d)
}

// deletedAlone says whether somebody deletes a manifest, and no tag that goes with it stands for it in history.
func (t trash) deletedAlone(l Life, d Digest) bool {
	if t.cause.GetEnding() != metav1.Ending_ENDING_WITH_REPOSITORY {
		return t.tagless == d
	}
	since, alone := t.formerLife(l).GetDeleted().GetIndex(), true
	t.claimants(l, d, func(v Value) bool {
		alone = v.GetEnded().GetIndex() < since || v.GetEnding() != t.cause.GetEnding()
		return alone
	})
	return alone
}

// rowsOfHeld writes or deletes the rows that stand for as long as a manifest is held, and counts its blobs in or out.
func (t trash) rowsOfHeld(l Life, d Digest, held *metav1.HeldManifest, write func([]byte), holds int64) {
	for _, b := range held.GetBlobs() {
		write(linkKey(nil, rangeHold, Digest(b), l.String(), d))
		quotas(t).share(ProjectOf(l.Repository), Digest(b), 0, holds)
	}
	for _, child := range held.GetManifest().GetChildren() {
		if Digest(child) != d {
			write(append(l.key(rangeClaim, Digest(child)), l.key(rangeHeld, d)...))
		}
	}
	if subject := held.GetManifest().GetSubject(); len(subject) > 0 {
		write(append(l.key(rangeAttached, Digest(subject)), d...))
	}
}

// unhold drops the rows of a held manifest, if there is one, and answers the work done.
func (t trash) unhold(l Life, d Digest) (work int) {
	held := t.held(l, d)
	if held == nil {
		return 0
	}
	t.del(l.key(rangeHeld, d))
	t.rowsOfHeld(l, d, held, t.del, -1)
	for _, child := range held.GetManifest().GetChildren() {
		t.unclaimed(l, Digest(child))
		t.enqueue(l, Digest(child))
	}
	return weight(held.GetManifest())
}

// unclaimed notes that a manifest has lost a claim. Only one that is held can go by that.
func (t trash) unclaimed(l Life, d Digest) {
	if t.has(l.key(rangeHeld, d)) {
		t.soon(l.key(rangeHeld, d))
	}
}

// weight is the work that writing or dropping a manifest makes.
func weight(row *metav1.Manifest) int {
	return 1 + len(row.GetBlobs()) + len(row.GetOptionalBlobs()) + len(row.GetChildren())
}

// back notes that a manifest was pushed or restored: it is neither held nor about to follow a removal.
func (t trash) back(repository string, d Digest) {
	if !t.remembers() {
		return
	}
	t.recallVerdict(repository, d)
	t.unhold(t.life(repository), d)
	if key := inRepository(nil, rangeDoomed, repository, d); t.has(key) {
		t.del(key)
	}
}

// topmost answers an index above a manifest, or the manifest. Dropped in this order, each is claimed before it goes.
func (t trash) topmost(repository string, d Digest) Digest {
	for i := 0; i < maxReferrals && t.remembers(); i++ {
		above := t.parents(repository, d, 1)
		if len(above) == 0 {
			break
		}
		d = above[0]
	}
	return d
}
