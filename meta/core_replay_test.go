package meta

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// fullLog returns the log of a simulation, followed by commands that the simulation never sends.
func fullLog(t testing.TB, seed uint64, steps int) []LogEntry {
	w := newWorld(t, seed, "")
	w.neverRestored = true // a restored cluster would write to another log
	w.stride = 7           // so that the indexes with recorded hashes are skipped over
	for range steps {
		w.step()
	}
	s := &storyRunner{t: t, state: w.state, index: w.index, stride: w.stride, clock: w.clock, names: map[string]string{}, log: w.log}
	for line := range strings.SplitSeq(strings.TrimSpace(`
origin node=n1 boot=b1
put repo=o digest=@x1 tags=t if-absent from=n1/b1/1/1
put repo=o digest=@x1 tags=t if-absent from=n1/b1/1/1
put repo=o digest=@x2 tags=t if-absent from=n1/b1/2/1
pulls repo=o digest=@x1 n=4 from=n1/b1/3/3
open repo=u id=m1
save repo=u id=m1 attempt=a offset=16 key=m1/a multipart=M parts=1:8,2:8 reserve=4
save repo=u id=m1 attempt=a offset=27 key=m1/a multipart=M parts=3:8 pieces=m1/a.1:3
take repo=u id=m1 attempt=b reserve=10
save repo=u id=m1 attempt=b offset=32 key=m1/a multipart=M parts=5:8
take repo=u id=m1 attempt=c reserve=1
commit repo=u id=m1 digest=@m size=32 at=m1/a completed
open repo=u id=m2
save repo=u id=m2 attempt=a offset=3 pieces=m2/a:3
take repo=u id=m2 attempt=b reserve=1
cancel repo=u id=m2
origin node=n1 boot=b2
acquire lock=l holder=a ttl=10s from=n1/b2/1/1
renew lock=l ttl=20s
release lock=l
acquire lock=m holder=b ttl=10s
release lock=m force
acquire lock=k holder=b ttl=10s
tick by=1m
expire-locks locks=k,l,m
put-node id=n1 address=a:1 cert=c1
put-node id=n2 address=a:2
remove-node id=n2
push repo=x id=x1 digest=@y size=1
mount repo=y source=x digest=@y
confirm repo=y blobs=@y
lost digest=@y key=x1/a
lost digest=@nothing key=x1/a
delete-blob repo=y digest=@y
put repo=o digest=@x3 subject=@x1 type=application/sig
put repo=o digest=@i children=@x1,@x3 tags=i
confirm repo=o manifests=@i
term n=2 sparse
put repo=o digest=@s blobs=@absent children=@absent2
push repo=o id=x2 digest=@absent size=3
delete-repo repo=o limit=2
delete-repo repo=o limit=100
expire ids=x1
trim before=40 limit=20
acquire lock=last holder=z ttl=1h
`), "\n") {
		if _, ok := s.query(line); !ok {
			s.runEntry([]string{line})
		}
	}
	return s.log
}

// replay applies a log in batches. cut(n) returns how many of the n remaining entries go into the next call of Apply.
func replay(t testing.TB, log []LogEntry, cut func(n int) int) *State {
	t.Helper()
	s := newState(t)
	for len(log) > 0 {
		n := cut(len(log))
		if _, err := s.Apply(log[:n]); err != nil {
			t.Fatal(err)
		}
		log = log[n:]
	}
	return s
}

func one(int) int { return 1 }

// exported returns the export of a state.
func exported(t testing.TB, s *State) []byte {
	t.Helper()
	v := s.View()
	defer v.Close()
	var b bytes.Buffer
	if err := v.Export(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func hexOf(b []byte) string { return hex.EncodeToString(b) }

func hashOf(s *State) string {
	index, sum := s.Hash()
	return fmt.Sprintf("%d %s", index, hex.EncodeToString(sum))
}

// The state depends only on the log, not on how it is batched (META-1, META-9).
func TestTheSameLogInAnyBatchesGivesTheSameRowsAndHash(t *testing.T) {
	for seed := range uint64(5) {
		log := fullLog(t, seed, 600)
		whole := replay(t, log, func(n int) int { return n })
		want, rows := hashOf(whole), exported(t, whole)
		rng := rand.New(rand.NewPCG(seed, 3))
		for name, cut := range map[string]func(int) int{
			"one by one": one,
			"at random":  func(n int) int { return 1 + rng.IntN(min(n, 40)) },
		} {
			s := replay(t, log, cut)
			if got := hashOf(s); got != want {
				t.Errorf("seed %d, %s: hash %s, in one batch %s", seed, name, got, want)
			}
			if !bytes.Equal(exported(t, s), rows) {
				t.Errorf("seed %d, %s: rows differ", seed, name)
			}
		}
		// Raft's internal entries advance the index and change nothing else.
		var mixed []LogEntry
		for _, e := range log {
			mixed = append(mixed, LogEntry{Index: e.Index - 1, Term: e.Term}, e)
		}
		s := replay(t, mixed, func(n int) int { return min(n, 9) })
		if got := hashOf(s); got != want || !bytes.Equal(exported(t, s), rows) {
			t.Errorf("seed %d, with entries without data: hash %s, without %s", seed, got, want)
		}
		if note, err := s.HashAt(1000); err != nil || len(note) != 32 {
			t.Errorf("seed %d: hash noted at 1000: %x, %v", seed, note, err)
		}
	}
}

// TestHashDependsOnWrittenData changes one byte of a log and expects a different hash.
func TestHashDependsOnWrittenData(t *testing.T) {
	log := fullLog(t, 1, 100)
	other := append([]LogEntry(nil), log...)
	last := len(other) - 1
	changed := bytes.Clone(other[last].Data)
	i := bytes.LastIndex(changed, []byte("last"))
	changed[i] = 'L'
	other[last].Data = changed
	if a, b := hashOf(replay(t, log, one)), hashOf(replay(t, other, one)); a == b {
		t.Errorf("both logs give %s", a)
	}
}

// TestEntriesAreAppliedOnce delivers a log again, as Raft does after a restart.
func TestEntriesAreAppliedOnce(t *testing.T) {
	log := fullLog(t, 2, 200)
	s := replay(t, log, one)
	want := hashOf(s)
	results, err := s.Apply(log)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range results {
		if r != nil {
			t.Fatalf("entry %d: has results", i)
		}
	}
	if got := hashOf(s); got != want {
		t.Errorf("hash %s, before %s", got, want)
	}
}

// An export and an import reproduce the state exactly (META-7).
func TestSnapshotThenRestoreIsIdentity(t *testing.T) {
	log := fullLog(t, 3, 600)
	half := len(log) / 2
	s := replay(t, log[:half], one)
	file := exported(t, s)
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { closed(t, store.Close()) }()
	if err := Import(store, bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	if err := Import(store, bytes.NewReader(file)); err == nil {
		t.Error("imported into a store that is not empty")
	}
	restored, err := Open(store)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { closed(t, restored.Close()) }()
	if !bytes.Equal(exported(t, restored), file) {
		t.Error("rows differ after the restore")
	}
	for _, e := range log[half:] {
		if _, err := s.Apply([]LogEntry{e}); err != nil {
			t.Fatal(err)
		}
		if _, err := restored.Apply([]LogEntry{e}); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := hashOf(restored), hashOf(s); got != want {
		t.Errorf("hash after the rest of the log: %s, without the restore %s", got, want)
	}
}

func closed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

// TestDamagedExportIsRejected truncates and corrupts a small export at every position.
func TestDamagedExportIsRejected(t *testing.T) {
	file := exported(t, replay(t, fullLog(t, 4, 5)[:12], one))
	try := func(kind string, b []byte) {
		store, err := kv.OpenMemory()
		if err != nil {
			t.Fatal(err)
		}
		defer func() { closed(t, store.Close()) }()
		if err := Import(store, bytes.NewReader(b)); err == nil {
			t.Errorf("%s: was imported", kind)
		} else if !errors.Is(err, ErrExport) && !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", kind, err)
		}
	}
	for i := 0; i < len(file); i += 1 + len(file)/40 {
		try(fmt.Sprintf("cut at %d", i), file[:i])
		b := bytes.Clone(file)
		b[i] ^= 1
		try(fmt.Sprintf("changed at %d", i), b)
	}
}

// oldLog is a log as a release wrote it. Neither the log nor its hash ever changes: a release that computes another hash
// would diverge from the other nodes (META-7).
type oldLog struct {
	file, hash string
	make       func(t testing.TB) []LogEntry
}

// oldLogs are the logs that were recorded by Go code. A new log needs no entry here: see recordedLogs.
var oldLogs = []oldLog{
	{"testdata/log-format1.bin", "1359 a4a170dcfe8566cb19cfde8fa1d25d2519e6e5f5eee9c4ea1cef6aa988e760f9",
		func(t testing.TB) []LogEntry { return fullLog(t, 20261122, 700) }},
	{"testdata/log-version2.bin", "14 58da9eb576d8c808c780a001e9837344dbb0789cf86241a4b84bae982a1e086d", raisedLog},
	{"testdata/log-version3.bin", "43 e14f73518560c6df861a00ba7f021e5b9af8eb56daa43d2f194e72290696d03d", collectedLog},
	// Proposed by the release with version 4 while the cluster had version 3. The previous release computed the hash.
	{"testdata/log-version3-newer.bin", "157 db2228ef8baf5119cd53576ec7733cb0b23c2a561c4dc58b9f26573090d1f672", nil},
	{"testdata/log-version4.bin", "29 383d1c1be94ecabeb3b470e39c5e98d7fc9e51b3879e6e90547f8dee107965f6", linkedLog},
	{"testdata/log-version5.bin", "28 cab143cb6806d03669dc84763693c7014cd48e3430167ce2dfcdb2adafe5d0ba", accessLog},
	{"testdata/log-version6.bin", "50 7a273915436ff536bab485d6f9be3e2877f3d9c1deb55c99e1f0a14e69355623", trashLog},
	{"testdata/log-version7-care.bin", "12 129e2e49a4da27bee51d171689614873b2b22caddcb0a1b0b01409c57c0a821d", careLog},
	{"testdata/log-version8-passes.bin", "7 6c244819ff047c1cb9aaa0a3d7ee51c3f0608453d4322ca0d88ad88af89fe17f", adoptedContentLog},
	{"testdata/log-version8-stores.bin", "13 ee35c8bc8aa7bbdee109cdf74829079fbd8842694281e694507acc4893fa59e4", settledLog},
	{"testdata/log-version7.bin", "16 153bb7a4fb283f604a0f3398301a8a222b50c4e9dbfd4b10f6a5719c42da2829", externalAuthLog},
	{"testdata/log-version9-sessions.bin", "13 ace4e7c915804ba42f9ab8c8970cc63df9e7330a18fa45fe91f654f407e92319", sessionLog},
	{"testdata/log-version7-acme.bin", "6 0c92e361355f7a03791e10c33394e805887ffacb2c65aa5e3daf7141d9bd2972", acmeLog},
	{"testdata/log-version8-remotes.bin", "7 bff1a5f33b29a63fce45bcca2192cfbea234ff5d2412b2c08a8e0afdb31cd780", remoteLog},
	{"testdata/log-version8-proxies.bin", "14 1028b1c91de2fcfd7ccc6ca70725de169df1f9714215b7337dece0006938a32e", proxyLog},
	{"testdata/log-version8-mirrors.bin", "13 ceb6a3f829d74fdc9e628d14ebb8785b6b4531bf205507110dc4abd1ff146403", mirrorLog},
	{"testdata/log-version9-recent.bin", "10 a9b2ceb750855d9e334a062a3a32c58a671919712f96c71ff53e326f688d4aff", recentLog},
	{"testdata/log-version9-days.bin", "11 6ec65085f9314af1a82c9ca69469437b8542a9d14679735fe21ef1ddf461f83e", daysLog},
	{"testdata/log-version9-deletions.bin", "11 52b747e75f7e9ab18e555aa86002752fc2849575c12cc3995b0a63808032fef9", deletionLog},
	{"testdata/log-version8-gates.bin", "15 04144f3642ffe68bba79690469fd1e6b1dd3396460a069918ca198cc53cda6d3", gateLog},
	{"testdata/log-version7-webhooks.bin", "10 411c1ec0ca9a100ae281bf0403253403b27d224eda1e61c0007f6fd0701a8d61", webhookLog},
	{"testdata/log-version10-binds.bin", "6 356a924cd79564b09ce6950b1f455be5fc2dfee8c5fdf36df444bccd0dcafdab", bindsLog},
}

// storyLog returns the log that a story produces.
func storyLog(t testing.TB, story string) []LogEntry {
	s := &storyRunner{t: t, state: newState(t), names: map[string]string{}}
	for line := range strings.SplitSeq(strings.TrimSpace(story), "\n") {
		s.runEntry([]string{line})
	}
	return s.log
}

// acmeLog returns a log in which a certificate is ordered.
func acmeLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=7
term n=1
put-acme revision=0 bytes=4
renew-certificate
put-acme revision=1
put-acme revision=2 bytes=8 issued=01
`)
}

// raisedLog returns a log that upgrades from version 1 to 2 and continues after a recovery.
func raisedLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init
term n=1
put-node id=n1 address=a:1 min=1 max=2
put-node id=n2 address=a:2 min=1 max=1
raise-version to=2
put-node id=n2 address=a:2 min=1 max=2
raise-version to=2
put-node id=n3 address=a:3 min=1 max=1
raise-version to=2
remove-node id=n2
raise-incarnation to=2 node=n1
raise-incarnation to=2 node=n1
push repo=r id=u1 digest=@b size=5
`)
}

// collectedLog returns a log that upgrades from version 2 to 3, collects garbage and takes a backup.
func collectedLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=2
term n=1
put repo=r digest=@img tags=t
put repo=r digest=@sig subject=@img type=application/sig
delete-manifest repo=r digest=@img
raise-incarnation to=2 node=n1 life=early
raise-version to=3
raise-incarnation to=3 node=n1 life=late
push repo=r id=u1 digest=@b size=5
push repo=s id=u2 digest=@b size=5
push repo=r id=u3 digest=@c size=7
put repo=r digest=@img blobs=@c
delete-manifest repo=r digest=@img
put repo=r digest=@old blobs=@c
open-backup id=k1 place=backup
open-backup id=k2 place=file hold
request-cycle forget=old2,old1
request-cycle forget=old3
begin-cycle requested untagged
tick by=1h
condemn blobs=@b,@c
delete-untagged repo=r manifests=@old,@sig
advance-cycle phase=3 cursor=here deleted=2 kept=3 trouble=slow
forget keys=u1/a,u2/a
tick by=26h
complete-backup id=k1 index=20 size=10
forget keys=u1/a
retire-backup id=k2
retire-backup id=k2 release
retire-backup id=k1
forget keys=u1/a,u2/a
forget-backup id=k1
condemn blobs=@c
advance-cycle outcome=1
begin-cycle
condemn blobs=@b
push repo=r id=u4 digest=@b size=5
put repo=r digest=@img
put repo=r digest=@sig2 subject=@img
delete-manifest repo=r digest=@img
put repo=r digest=@img
`)
}

// linkedLog returns a log that upgrades from version 3 to 4 and links optional blobs.
func linkedLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=3
term n=1
push repo=r id=u1 digest=@f size=5
push repo=r id=u2 digest=@g size=7
put repo=r digest=@old optional=@f,@never tags=t
put repo=s digest=@old optional=@f,@never
raise-version to=4
begin-cycle
tick by=2h
condemn blobs=@g
link repo=r manifests=@old optional=@f,@never after=@old visited=1
link repo=s manifests=@old optional=@f,@never visited=1 done
condemn blobs=@f,@g
push repo=s id=u3 digest=@f size=5
put repo=r digest=@new blobs=@f optional=@f,@g,@h
push repo=r id=u4 digest=@h size=9
put repo=r digest=@old optional=@f
delete-blob repo=r digest=@h
delete-blob repo=r digest=@f
mount repo=r source=s digest=@f
delete-manifest repo=r digest=@new
lost digest=@f key=u1/a
term n=2 sparse
put repo=r digest=@sparse blobs=@f,@no
put repo=r digest=@old optional=@f
delete-repo repo=s limit=100
`)
}

// A node of the previous release ignores the field, and must compute the same rows (META-7, META-9).
func TestOptionalBlobsAreIgnoredBeforeVersion4(t *testing.T) {
	hashAfter := func(version, with string) string {
		story := strings.NewReplacer("VERSION", version, "WITH", with).Replace(`
init version=VERSION
term n=1
origin node=n1 boot=b1
push repo=r id=u1 digest=@f size=5
put repo=r digest=@m blobs=@f WITH tags=t from=n1/b1/1/1
put repo=r digest=@m blobs=@f WITH tags=t
delete-blob repo=r digest=@f from=n1/b1/2/1
delete-manifest repo=r digest=@m
delete-repo repo=r limit=100
`)
		return hashOf(replay(t, storyLog(t, story), one))
	}
	many := "optional=@f,@g"
	for _, version := range []string{"1", "2", "3"} {
		if with, without := hashAfter(version, many), hashAfter(version, ""); with != without {
			t.Errorf("version %s: hash %s with what may be absent, %s without", version, with, without)
		}
	}
	if hashAfter("4", many) == hashAfter("4", "") {
		t.Error("version 4 writes nothing of it")
	}
}
