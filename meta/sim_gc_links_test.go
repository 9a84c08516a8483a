package meta

import (
	"fmt"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// optionals maps the manifests of all clusters to their optional blobs.
type optionals map[Digest][][]byte

// hasOptionalBlobs reports whether the simulation uses optional blobs. A simulation that disables an unrelated rule has
// none and stays at version 3, because the blobs kept for them would hide the losses that it looks for.
func (w *world) hasOptionalBlobs() bool {
	return w.broken == "" || strings.HasPrefix(w.broken, "META-4")
}

// backfillStep raises the cluster to a version that links optional blobs, or performs a step of the backfill.
func (w *world) backfillStep() {
	v := w.state.View()
	defer v.Close()
	if v.system.GetVersion() < version4 {
		if w.rng.IntN(4) == 0 {
			w.proposeOne(&metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: NewestVersion}}})
		}
		return
	}
	walk, pending, _ := v.Linking()
	if !pending {
		return
	}
	rows, next, done, visited, err := v.Unlinked(Digest(walk.GetAfter()), 1+w.rng.IntN(5), 1+w.rng.IntN(20))
	if err != nil {
		w.t.Fatal(err)
	}
	c := &metav1.LinkManifests{After: next.Bytes(), Visited: visited, Done: done}
	for _, b := range rows {
		for _, repository := range b.Repositories {
			c.Manifests = append(c.Manifests, &metav1.OptionalBlobs{Repository: repository, Manifest: b.Digest.Bytes(), Blobs: w.optionals[b.Digest]})
		}
	}
	if r, ok := w.proposeOne(&metav1.Command{Kind: &metav1.Command_LinkManifests{LinkManifests: c}}); !ok && w.broken == "" {
		w.wrong = "a step of the walk is refused: " + r.GetRefusal().GetMessage()
	}
	if done {
		w.seen["walks"]++
	}
}

// checkOptionalBlobs looks for an optional blob that the manifest's repository had and has lost. Before version 4 that is
// allowed. From then on the blob must stay, and must be readable once the backfill has ended.
func (w *world) checkOptionalBlobs(v *View, repository string, m Digest, row *metav1.Manifest) string {
	_, walking, _ := v.Linking()
	for _, b := range w.optionals[m] {
		d := Digest(b)
		key := repository + " " + string(m) + " " + string(d)
		there := v.blob(d) != nil
		readable := there && v.linked(repository, d, w.clock, worldSettings().GetGrace())
		switch {
		case readable:
			w.heldOptional[key] = true
		case !w.heldOptional[key]:
		case v.system.GetVersion() < version4:
			if !there {
				delete(w.heldOptional, key)
			}
		case !there || !walking:
			return fmt.Sprintf("manifest %s, which has %d layers that may be absent, lost one that repository %s had", m, len(row.GetOptionalBlobs()), repository)
		}
	}
	return ""
}

// forgetHeld stops tracking what a client deleted itself: a manifest, a blob or, if d is empty, the whole repository.
func (w *world) forgetHeld(repository string, d Digest) {
	for key := range w.heldOptional {
		name, digests := key[:len(repository)], key[len(repository)+1:]
		m, rest := cutDigest([]byte(digests))
		if name == repository && (d == "" || m == d || string(rest[1:]) == string(d)) {
			delete(w.heldOptional, key)
		}
	}
}

// linkWithout disables one of the rules for optional blobs.
func (w *world) linkWithout(t *txn, c *metav1.Command) {
	switch k := c.GetKind().(type) {
	case *metav1.Command_PutManifest:
		if w.broken == "META-4 needed" {
			k.PutManifest.OptionalBlobs = nil
		}
	case *metav1.Command_LinkManifests:
		if w.broken == "META-4 walk" {
			k.LinkManifests.Manifests = nil
		}
	case *metav1.Command_CondemnBlobs:
		if all := t.collection(); w.broken == "META-4 first" && t.backfillPending(t.system, all) {
			all.Linking = &metav1.Linking{Ended: t.stamp()}
			cycles{&t.contents}.putCollection(all)
		}
	}
}
