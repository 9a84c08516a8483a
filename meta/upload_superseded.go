package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const rangeSuperseded byte = 0xf6 // name store, name key -> empty

func supersededKey(store, key string) []byte {
	return addName(nameKey(nil, rangeSuperseded, store), key)
}

// supersede marks a piece for deletion whose bytes are now in another object or part of its upload.
//
// From version 10 on the piece is due at once (GC-6). It never was a layer, so no download URL names it, and a restore
// discards the upload that listed it. Its row has no index, because the deletion must not raise the ownership marker
// above any backup (GC-9).
func (t uploads) supersede(store string, p *metav1.Piece) {
	if t.tx.system.GetVersion() < version10 {
		t.tx.condemn(store, p.GetKey(), p.GetSize(), "")
		return
	}
	condemned := &metav1.Condemned{Size: p.GetSize()}
	t.tx.put(objectKey(nil, store, p.GetKey()), &metav1.Object{State: &metav1.Object_Condemned{Condemned: condemned}})
	t.tx.putEmpty(supersededKey(store, p.GetKey()))
}

// discardDuplicate marks the key of a commit for deletion, because another push stored the same digest first.
func (t uploads) discardDuplicate(store, key string, size int64) {
	switch {
	case t.tx.system.GetVersion() >= version11:
		t.supersede(store, &metav1.Piece{Key: key, Size: size})
	case t.tx.object(store, key).GetCondemned() == nil:
		t.tx.condemn(store, key, size, "")
	}
}

// supersedeUnsaved records the pieces that only the committing attempt knows. They would otherwise wait for the orphan
// sweep.
func (t uploads) supersedeUnsaved(store string, c *metav1.CommitUpload) error {
	if len(c.GetSuperseded()) == 0 {
		return nil
	}
	if err := needsVersion(version10, t.tx.system); err != nil {
		return err
	}
	if err := checkLength("pieces", len(c.GetSuperseded())); err != nil {
		return err
	}
	for _, p := range c.GetSuperseded() {
		if err := t.tx.checkKey(store, c.GetId(), "", p.GetKey()); err != nil {
			return err
		}
		if p.GetKey() == c.GetKey() || p.GetSize() < 0 || t.tx.object(store, p.GetKey()) != nil {
			return invalid(metav1.Noun_NOUN_UPLOAD,
				"upload %s: piece %s: is saved or committed, or has a negative size", c.GetId(), clip(p.GetKey()))
		}
		t.supersede(store, p)
	}
	return nil
}

// Superseded lists at most n keys of a store that sort after the given key and are superseded pieces of uploads. They are
// marked for deletion and due (GC-6), so Condemned lists them too, but this does not read the other keys.
func (v *View) Superseded(store, after string, n int) (keys []string, more bool, err error) {
	prefix := nameKey(nil, rangeSuperseded, store)
	return list(&v.rows, prefix, afterName(prefix, after), n, func(rest, _ []byte) (string, bool) {
		key, _ := cutName(rest)
		return key, true
	})
}
