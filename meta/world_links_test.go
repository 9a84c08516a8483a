package meta

import (
	"fmt"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// optionals are, by digest, what manifests of any cluster name and may be absent.
type optionals map[Digest][][]byte

// links says whether this world has blobs that may be absent. One that leaves out another rule has none, and stays at the
// version before: what is kept for them hides what is lost otherwise.
func (w *world) links() bool { return w.broken == "" || strings.HasPrefix(w.broken, "META-4") }

// link raises the cluster to the version that links such blobs, or makes a step of the walk over older manifests.
func (w *world) link() {
	v := w.state.View()
	defer v.Close()
	if v.system.GetVersion() < versionOfLinks {
		if w.rng.IntN(4) == 0 {
			w.one(&metav1.Command{Kind: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{Version: NewestVersion}}})
		}
		return
	}
	walk, goes, _ := v.Linking()
	if !goes {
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
	if r, ok := w.one(&metav1.Command{Kind: &metav1.Command_LinkManifests{LinkManifests: c}}); !ok && w.broken == "" {
		w.wrong = "a step of the walk is refused: " + r.GetRefusal().GetMessage()
	}
	if done {
		w.seen["walks"]++
	}
}

// brokenLink looks for a blob that a manifest names as one that may be absent, that its repository had meanwhile, and
// that is gone. Before the version that links them it may go; then it must stay, and be readable once the walk is over.
func (w *world) brokenLink(v *View, repository string, m Digest, row *metav1.Manifest) string {
	_, walking, _ := v.Linking()
	for _, b := range w.optionals[m] {
		d := Digest(b)
		key := repository + " " + string(m) + " " + string(d)
		there := v.blob(d) != nil
		readable := there && v.linked(repository, d, w.clock, worldSettings().GetGrace())
		switch {
		case readable:
			w.held[key] = true
		case !w.held[key]:
		case v.system.GetVersion() < versionOfLinks:
			if !there {
				delete(w.held, key)
			}
		case !there || !walking:
			return fmt.Sprintf("manifest %s, which has %d layers that may be absent, lost one that repository %s had", m, len(row.GetOptionalBlobs()), repository)
		}
	}
	return ""
}

// forgetHeld forgets what a client deleted itself: a manifest, a blob, or all of the repository.
func (w *world) forgetHeld(repository string, d Digest) {
	for key := range w.held {
		name, digests := key[:len(repository)], key[len(repository)+1:]
		m, rest := cutDigest([]byte(digests))
		if name == repository && (d == "" || m == d || string(rest[1:]) == string(d)) {
			delete(w.held, key)
		}
	}
}

// linkWithout leaves out one of the rules about what may be absent.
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
		if all := t.collection(); w.broken == "META-4 first" && t.linking(t.system, all) {
			all.Linking = &metav1.Linking{Ended: t.stamp()}
			cycles{&t.contents}.putCollection(all)
		}
	}
}
