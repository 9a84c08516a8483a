package meta

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// execute is the real txn.execute with one rule disabled.
func (w *world) execute(t *txn, c *metav1.Command) (*metav1.Result, error) {
	w.linkWithout(t, c)
	switch k := c.GetKind().(type) {
	case *metav1.Command_PutManifest:
		if w.broken == "GC-4" {
			return executeWithSettings(t, c, func(s *metav1.Settings) { s.SparseImages = true })
		}
	case *metav1.Command_OpenUpload:
		if w.broken == "GC-5" {
			// Delete every row that records the upload's ID and keys.
			t.del(nameKey(nil, rangeUpload, k.OpenUpload.GetId()))
			prefix := append(nameKey(nil, rangeObject, "main"), w.epoch+"/"+k.OpenUpload.GetId()...)
			t.scan(prefix, nil, func(key, _ []byte) bool { t.buf.del(key); return true })
		}
	case *metav1.Command_CommitUpload:
		if w.broken == "GC-1 running" || w.broken == "GC-1 ended" {
			return w.commitDeferredWithout(t, c)
		}
		result, err := t.execute(c)
		if w.broken == "GC-2" && err != nil {
			t.buf.writes = map[string]write{}
			d, m := Digest(k.CommitUpload.GetDigest()), k.CommitUpload
			t.put(digestKey(nil, rangeBlob, d), &metav1.Blob{Size: m.GetSize(), Store: "main", Key: m.GetKey()})
			t.ensureRepository(m.GetRepository())
			t.link(m.GetRepository(), d, m.GetSize())
			return nil, nil
		}
		return result, err
	case *metav1.Command_CondemnBlobs:
		if w.broken == "GC-3 blobs" {
			return w.condemnBlindly(t, k.CondemnBlobs), nil
		}
		if w.broken == "GC-8 grace" {
			return executeWithSettings(t, c, func(s *metav1.Settings) { s.Grace = 0 })
		}
	case *metav1.Command_DeleteUntagged:
		return w.untaggedWithout(t, c, k.DeleteUntagged)
	}
	return t.execute(c)
}

// executeWithSettings applies a command under modified settings. The command must not write the cluster's row.
func executeWithSettings(t *txn, c *metav1.Command, change func(*metav1.Settings)) (*metav1.Result, error) {
	whole := t.system
	defer func() { t.system = whole }()
	t.system = proto.CloneOf(whole)
	change(t.system.GetSettings())
	return t.execute(c)
}

// condemnBlindly deletes the listed blobs without checking them again.
func (w *world) condemnBlindly(t *txn, c *metav1.CondemnBlobs) *metav1.Result {
	var gone []deletableBlob
	for _, b := range c.GetDigests() {
		if blob := t.blob(Digest(b)); blob != nil {
			graces, _ := t.graces(Digest(b))
			gone = append(gone, deletableBlob{Digest(b), blob, graces})
		}
	}
	return cycles{&t.contents}.condemnAll(gone)
}

// untaggedWithout deletes untagged manifests with one rule disabled.
func (w *world) untaggedWithout(t *txn, c *metav1.Command, k *metav1.DeleteUntagged) (*metav1.Result, error) {
	switch w.broken {
	case "GC-3 manifests":
		for _, b := range k.GetDigests() {
			if row := t.manifest(k.GetRepository(), Digest(b)); row != nil {
				t.dropManifest(k.GetRepository(), Digest(b), row, true)
			}
		}
		return nil, nil
	case "never came":
		for _, b := range k.GetDigests() {
			if s := t.manifest(k.GetRepository(), Digest(b)).GetSubject(); len(s) > 0 {
				t.put(inRepository(nil, rangeDeparted, k.GetRepository(), Digest(s)), &metav1.Departed{})
			}
		}
	case "META-4 subjects":
		whole := t.system
		defer func() { t.system = whole }()
		t.system = proto.CloneOf(whole)
		t.system.Version = version3
	case "GC-8 manifests":
		return executeWithSettings(t, c, func(s *metav1.Settings) { s.Grace = 0 })
	}
	result, err := t.execute(c)
	if w.broken == "GC-8 left" {
		// The blobs of the deleted manifests get no grace period.
		for key := range t.buf.writes {
			if key[0] == rangeGrace && !t.buf.writes[key].del {
				d, rest := cutDigest([]byte(key[1:]))
				repository, _ := cutName(rest)
				t.dropGrace(repository, d)
				t.count(repository, counterDelta{bytes: -t.blob(d).GetSize()})
			}
		}
	}
	return result, err
}
