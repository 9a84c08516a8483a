package backup

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

func newKeys(t *testing.T) (node, offline crypt.Keys) {
	own, ownErr := age.GenerateX25519Identity()
	other, err := age.GenerateX25519Identity()
	if err = errors.Join(ownErr, err); err == nil {
		node, err = crypt.ForNode([]age.Identity{own}, []age.Recipient{other.Recipient()})
	}
	if err != nil {
		t.Fatal(err)
	}
	return node, crypt.Keys{Identities: []age.Identity{other}}
}

// leadWith runs concurrent leaders with the keys for the duration, with one write.
func (w *fixture) leadWith(keys crypt.Keys, leaders int, d time.Duration) {
	w.cfg.Archive = RequireKey(keys.Archive(w.store))
	for range leaders {
		defer w.lead()()
	}
	time.Sleep(5 * time.Second)
	applied, _ := w.state.Applied()
	w.write(int(applied))
	time.Sleep(d)
	synctest.Wait()
}

// loadWith loads the newest state and returns its index.
func (w *fixture) loadWith(keys crypt.Keys) (uint64, error) {
	s, err := OpenBucket(w.t.Context(), keys.Archive(w.store), Selector{})
	if err != nil {
		return 0, err
	}
	store, err := kv.OpenMemory()
	w.check(err)
	defer func() { w.check(store.Close()) }()
	keyErr := s.CheckLogKey(w.t.Context(), Target{})
	loaded, err := Load(w.t.Context(), s, store, Target{}, nil)
	if errors.Is(err, crypt.ErrNoKey) != (keyErr != nil) || keyErr != nil && strings.Contains(err.Error(), "instead") {
		w.t.Errorf("CheckLogKey: %v; Load: %v", keyErr, err)
	}
	if err != nil {
		return 0, err
	}
	return loaded.Index, nil
}

func (w *fixture) storedNames() (names []string) {
	for o, err := range w.store.List(w.t.Context(), Prefix, "") {
		w.check(err)
		names = append(names, o.Key)
	}
	return names
}

func TestEncryptionContinuesPlainBackups(t *testing.T) {
	withFixture(t, Config{Schedule: "@every 10m", Keep: 2}, func(w *fixture) {
		w.emptied = true // The fixture's own checks have no key.
		node, offline := newKeys(t)
		stranger, _ := newKeys(t)
		w.leadWith(crypt.Keys{}, 1, time.Minute)
		for _, d := range []time.Duration{time.Minute, 15 * time.Minute} { // first only the log is encrypted, then also a snapshot
			w.leadWith(node, 2, d)
			applied, _ := w.state.Applied()
			if index, err := w.loadWith(offline); err != nil || index != applied {
				t.Errorf("loaded index %d of %d: %v", index, applied, err)
			}
			if _, err := w.loadWith(stranger); !errors.Is(err, crypt.ErrNoKey) {
				t.Errorf("with another key: %v", err)
			}
		}
		if log := w.lines.String(); strings.Contains(log, "level=ERROR") {
			t.Errorf("concurrent leaders failed (BACKUP-2): %s", log)
		}
		for _, keys := range []crypt.Keys{{}, stranger} {
			before := w.storedNames()
			w.leadWith(keys, 1, 15*time.Minute)
			if after := w.storedNames(); len(after) > len(before) || !strings.Contains(w.lines.String(), "is encrypted") {
				t.Errorf("a node without the key changed %q to %q", before, after)
			}
		}
	})
}

func TestDamagedEncryptedFileIsNamed(t *testing.T) {
	r := newRecorder(t)
	r.fill(4, 40<<10)
	keys, _ := newKeys(t)
	var file bytes.Buffer
	w, err := keys.Encrypt(&file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := WriteFile(t.Context(), r.view(), "v1", w, nil); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	verify := func(body []byte) error {
		s, err := OpenFileWithKeys(writeTemp(t, body), keys)
		if err != nil {
			return err
		}
		return errors.Join(s.Verify(t.Context(), nil), s.Close())
	}
	body := file.Bytes()
	if err := verify(body); err != nil {
		t.Fatal(err)
	}
	if err := verify(body[:len(body)/2]); !errors.Is(err, ErrAltered) {
		t.Errorf("truncated: %v", err)
	}
	body[len(body)/2] ^= 1
	if err := verify(body); !errors.Is(err, ErrAltered) {
		t.Errorf("modified: %v", err)
	}
}

// unreadableObject is an archive in which one object cannot be read.
type unreadableObject struct {
	blobs.Archive
	name string
	err  error
}

func (a unreadableObject) Get(ctx context.Context, name string) ([]byte, error) {
	if name == a.name {
		return nil, a.err
	}
	return a.Archive.Get(ctx, name)
}

func TestAnUnreadableSnapshotStopsOnlyNodesThatLackTheKey(t *testing.T) {
	manifest := func(n int) string {
		return snapshotPlace("c0", 1, uint64(n), id(n)).Folder + manifestName
	}
	encrypting, _ := newKeys(t)
	for _, cause := range []error{fs.ErrPermission, blobs.ErrUnavailable, blobs.ErrNotFound} {
		for want, writer := range map[error]crypt.Keys{nil: {}, crypt.ErrNoKey: encrypting} {
			stored := mem.New(0).Archive()
			for n := 1; n <= 2; n++ {
				mustSucceed(t, writer.Archive(stored).Put(t.Context(), manifest(n), []byte("{}")))
			}
			plain := RequireKey(crypt.Keys{}.Archive(unreadableObject{stored, manifest(2), cause}))
			if err := plain.Put(t.Context(), manifest(3), []byte("{}")); !errors.Is(err, want) {
				t.Errorf("after %q: got %v, expected %v", cause, err, want)
			}
		}
	}
}
