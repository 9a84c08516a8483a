package pkgindex

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
)

const zlib = `name: "zlib"`

func TestAnEmptyRegistryHasNoIndex(t *testing.T) {
	simulate(t, func(r *registry) {
		r.finds(zlib, "[] 0/0/0")
		r.reports("")
		if _, err := os.Stat(r.dir); err == nil {
			r.Error("the directory exists")
		}
	})
}

func TestARestartFindsMissedChangesWithoutReadingDocumentsAgain(t *testing.T) {
	simulate(t, func(r *registry) {
		old := r.listed("app", "v1", "zlib")
		r.reports("")
		r.stop()
		r.delete("app", old)
		r.listed("copy", "v1", "zlib")
		r.storeDown.Store(true)
		r.start()
		r.finds(zlib, "[copy:v1] 1/0/0")
	})
}

func TestReplacedMetadataIsComparedAgain(t *testing.T) {
	simulate(t, func(r *registry) {
		old, dir := r.listed("app", "old", "zlib"), r.TempDir()+"/snapshot"
		r.must(r.ledger.State().Checkpoint(dir))
		r.delete("app", old)
		r.listed("app", "new", "zlib")
		r.finds(zlib, "[app:new] 1/0/0")
		store, err := kv.Open(dir, kv.Options{})
		r.must(err)
		r.must(r.ledger.State().Swap(store, true, func() {}))
		r.finds(zlib, "[app:old] 1/0/0")
		r.stop()
		r.must(errors.Join(r.ledger.Close(), store.Close()))
	})
}

func TestMoreChangesThanTheJournalKeepsAreFound(t *testing.T) {
	simulate(t, func(r *registry) {
		r.finds(zlib, "[] 0/0/0")
		synctest.Wait()
		r.listed("app", "v1", "zlib")
		var children []string
		for i := range 400 {
			children = append(children, describeText(meta.MediaTypeImage, fmt.Sprint(i)).String())
		}
		for i := range 50 {
			r.push("busy", "", meta.MediaTypeIndex, `"manifests":[`+strings.Join(children[i:], ",")+"]")
		}
		r.finds(zlib, "[app:v1] 1/0/0")
	})
}

func TestAnUnusableIndexIsRebuilt(t *testing.T) {
	damage := func(r *registry, pattern string, offset int64) {
		paths, _ := filepath.Glob(filepath.Join(r.dir, pattern))
		for _, path := range paths {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			r.must(err)
			_, err = f.WriteAt([]byte("damaged"), offset)
			r.must(errors.Join(err, f.Close()))
		}
	}
	for name, change := range map[string]func(*registry){
		"table":    func(r *registry) { damage(r, "*.sst", 10) },
		"manifest": func(r *registry) { damage(r, "MANIFEST*", 0) },
		"format": func(r *registry) {
			db, err := openDatabase(vfs.Default, r.dir)
			r.must(err)
			r.must(errors.Join(db.Set([]byte{rowState}, []byte{format + 1}, pebble.NoSync), db.flush(), db.Close()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(r *registry) {
				r.listed("app", "v1", "zlib")
				r.finds(zlib, "[app:v1] 1/0/0")
				r.stop()
				change(r)
				r.start()
				if res, err := r.search(zlib, 1); len(res.GetImages()) == 0 && !res.GetCoverage().GetIndexing() {
					r.Errorf("got %v and %v", res, err)
				}
				r.reports("")
				r.finds(zlib, "[app:v1] 1/0/0")
				if r.reads.Load() != 2 {
					r.Errorf("the document was read %d times", r.reads.Load())
				}
			})
		})
	}
}

func TestAnIndexThatIsDeletedWhileInUseIsRebuilt(t *testing.T) {
	simulate(t, func(r *registry) {
		r.listed("app", "v1", "zlib")
		r.reports("")
		r.must(os.RemoveAll(r.dir))
		r.finds(zlib, "[app:v1] 1/0/0")
		time.Sleep(flushInterval)
		r.reports("")
		r.finds(zlib, "[app:v1] 1/0/0")
		if s := r.index.Stats(); s.Rebuilds != 1 {
			r.Errorf("got %+v", s)
		}
	})
}

func TestAnOutdatedIndexSaysSoAndShowsNothingDeleted(t *testing.T) {
	simulate(t, func(r *registry) {
		deleted, document := r.listed("app", "deleted", "zlib"), r.attach("app", r.image("app", "detached"), bom("zlib"))
		r.listed("app", "kept", "zlib")
		r.reports("")
		r.diskLow.Store(true)
		r.delete("app", deleted)
		r.delete("app", document)
		r.listed("app", "new", "zlib", "curl")
		r.finds(zlib, "[app:kept] 3/0/0 indexing")
		r.reports("disk full")
		r.diskLow.Store(false)
		r.reports("")
		r.finds(zlib, "[app:kept app:new] 3/1/0")
	})
}

func TestFailedWritesDoNotStopTheNode(t *testing.T) {
	simulate(t, func(r *registry) {
		r.listed("app", "v1", "zlib")
		r.reports("")
		r.diskFull.Store(true)
		time.Sleep(flushInterval)
		r.reports("no space left")
		r.finds(zlib, "[] 0/0/0 indexing")
		r.diskFull.Store(false)
		r.reports("")
		r.finds(zlib, "[app:v1] 1/0/0")
	})
}

func TestDocumentsAreRetriedAfterAStoreOutage(t *testing.T) {
	simulate(t, func(r *registry) {
		r.storeDown.Store(true)
		for i := range 50 {
			r.listed("secret/app", fmt.Sprint(i), fmt.Sprint("curl@", i))
		}
		r.finds(zlib, "[] 0/0/0")
		if n := r.reads.Load(); n >= 50 {
			r.Errorf("the store got %d requests", n)
		}
		image := r.listed("app", "v1", "zlib")
		r.finds(zlib, "[] 1/1/0 indexing")
		r.shows(image, problemStore)
		r.reports("connection refused")
		r.storeDown.Store(false)
		r.reports("")
		r.finds(zlib, "[app:v1] 1/0/0")
	})
}

func TestADamagedOrLostDocumentIsReadAfterItsRepair(t *testing.T) {
	simulate(t, func(r *registry) {
		image, layer := r.image("app", "v1"), r.upload("app", describeText(cycloneDX, bom("zlib")), textReader(bom("zlip")))
		r.refer("app", image, layer)
		r.finds(`name: "zlip"`, "[] 1/1/0 indexing")
		r.reports("stored bytes differ")
		r.do(`mark_lost {digest: %q store: "s" key: %q}`, layer.digest.Bytes(), layer.key)
		r.reports("")
		r.shows(image, "missing from the store")
		r.blob("other", cycloneDX, bom("zlib"))
		r.reports("")
		r.finds(zlib, "[app:v1] 1/0/0")
	})
}

func TestTheRowsOfDeletedImagesAreSwept(t *testing.T) {
	simulate(t, func(r *registry) {
		rows := func() (all string) {
			synctest.Wait()
			(&reader{source: r.index.db.DB}).scan(nil, func(key, value []byte) bool {
				if key[0] != rowState {
					all += fmt.Sprintf("%q %q\n", key, value)
				}
				return true
			})
			return all
		}
		r.listed("app", "kept", "zlib@1")
		r.reports("")
		before := rows()
		image := r.listed("app", "deleted", "zlib@1", "zlib@2", "curl")
		r.reports("")
		r.delete("app", image)
		time.Sleep(sweepInterval + 2*flushInterval)
		if after := rows(); after != before {
			r.Errorf("got\n%swant\n%s", after, before)
		}
		r.listed("app", "deleted", "zlib@1", "zlib@2", "curl")
		r.finds(`name: "curl"`, "[app:deleted] 2/0/0")
	})
}
