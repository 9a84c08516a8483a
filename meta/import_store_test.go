package meta

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The nodes' use of these commands is tested in cmd/stores.

const copiesID = "0123456789abcdef0123456789abcdef"

// expandImport expands placeholders in commands: @l is the layer that twoPasses imports, KEY its storage key, ID an
// upload, and COPY the first key of that upload.
func expandImport(epoch string, commands ...string) []string {
	fill := strings.NewReplacer("@l", fmt.Sprintf("%+q", digestOf("l").Bytes()), "KEY", fmt.Sprintf("%q", digestOf("l")),
		"ID", `"`+copiesID+`"`, "COPY", `"`+epoch+"/"+copiesID+`/a"`)
	for i := range commands {
		commands[i] = fill.Replace(commands[i])
	}
	return commands
}

const (
	openCopies   = `open_copies {id: ID store: "main"}`
	commitCopies = `commit_copies {id: ID from: "old" blobs {digest: @l size: 7 key: COPY}}`
	giveUp       = `decide_store {name: "old" verdict: STORE_VERDICT_GIVE_UP places: "b"}`
)

func settledLog(t testing.TB) []LogEntry {
	log := adoptedContentLog(t)
	for _, text := range expandImport(initCommands()[0].GetInitCluster().GetEpoch(),
		`adopt_store {name: "old" places: "a"}`, `note_verified {store: "old" blobs {digest: @l}}`,
		`note_verified {store: "old" blobs {digest: @l fault: BLOB_FAULT_WRONG}}`,
		`decide_store {name: "old" verdict: STORE_VERDICT_SETTLE}`, openCopies, commitCopies, giveUp, `forget_keys {store: "old" keys: KEY}`,
	) {
		c := &metav1.Command{}
		closed(t, prototext.Unmarshal([]byte(text), c))
		log = append(log, entryAt(t, uint64(len(log)+1), int64(len(log)/12)*30*hour+hour, c))
	}
	return log
}

func adoptedTimeline(t *testing.T) (l timeline, expect func(metav1.Kind, ...string)) {
	l = newTimeline(t)
	l.do(twoPasses()...)
	return l, func(kind metav1.Kind, commands ...string) {
		t.Helper()
		l.expect(kind, expandImport(initCommands()[0].GetInitCluster().GetEpoch(), commands...)...)
	}
}

func TestMigrationCopyRequiresOpenUploadAndItsKey(t *testing.T) {
	l, expect := adoptedTimeline(t)
	expect(metav1.Kind_KIND_UNKNOWN, commitCopies)
	expect(0, openCopies)
	expect(metav1.Kind_KIND_CONFLICT, openCopies)
	expect(metav1.Kind_KIND_INVALID, strings.Replace(commitCopies, "COPY", `"e/other/a"`, 1))
	expect(0, strings.Replace(commitCopies, "size: 7", "size: 6", 1))
	expect(metav1.Kind_KIND_UNKNOWN, commitCopies)
	v := l.View()
	defer v.Close()
	copies, _, _, err := v.Condemned("main", "", 10)
	if where := v.blob(digestOf("l")).GetStore(); where != "old" || len(copies) != 1 || err != nil {
		t.Errorf("after a copy of another size the layer is in %s, and %d copies are condemned, %v", where, len(copies), err)
	}
}

func TestLegacyKeysAreDeletedOnlyAfterLastImport(t *testing.T) {
	_, expect := adoptedTimeline(t)
	expect(metav1.Kind_KIND_PRECONDITION, `forget_keys {store: "old"}`)
	expect(0, giveUp, `forget_keys {store: "old"}`)
	expect(metav1.Kind_KIND_CONFLICT, `adopt_store {name: "old"}`, twoPasses()[2], `adopt_store {name: "twin" places: "b"}`)
}

func TestRestoreResetsLegacyStoreDecisions(t *testing.T) {
	l, expect := adoptedTimeline(t)
	expect(0, giveUp, `decide_store {name: "old" verdict: STORE_VERDICT_SETTLE}`, `decide_store {name: "old" verdict: STORE_VERDICT_GONE}`)
	for want, v := range map[bool]*View{true: l.View(), false: l.back().View()} {
		s, err := v.AdoptedStore("old")
		if v.Close(); err != nil || s.IsGivenUp != want || s.IsSettling != want || s.IsGone != want || s.GetUnverified().GetBlobs() != 1 {
			t.Errorf("got %+v, %v; expected all decisions %v", s, err, want)
		}
	}
}
