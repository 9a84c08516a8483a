package meta

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// AdoptContent is tested in cluster/adopt, together with the import passes that propose it.

// twoPasses returns the commands of an in-place import, in text format.
func twoPasses() []string {
	var words []string
	for _, name := range []string{"l", "1", "2"} {
		words = append(words, "@"+name, fmt.Sprintf("%+q", digestOf(name).Bytes()))
	}
	fill := strings.NewReplacer(append(words, "KEY", fmt.Sprintf("%q", digestOf("l")))...).Replace
	const content = `adopt_content {store: "old" repository: "a/b" `
	manifest := func(name string) string {
		return `manifests {digest: @` + name + ` body: "` + name + `" date: 5 facts {media_type: "x" size: 1 blobs: @l} blobs {digest: @l key: KEY size: 7}}`
	}
	return []string{
		`raise_version {version: 8}`, `adopt_store {name: "old"}`,
		fill(content + manifest("1") + manifest("2") + `tags {name: "t" now {digest: @2 date: 9} former {digest: @1 date: 5}} tags {name: "u" now {digest: @2}}}`),
		fill(content + `tags {name: "t" was: @2 now {digest: @1 date: 11 settled: true}} tags {name: "u" was: @2} forget: @2}`),
		fill(`mark_lost {digest: @l store: "old" key: KEY}`), fill(`regain_blobs {store: "old" digests: @l digests: @1}`),
	}
}

func adoptedContentLog(t testing.TB) []LogEntry {
	log := []LogEntry{entryOf(t, 1, initCommands()...)}
	for i, text := range twoPasses() {
		c := &metav1.Command{}
		if err := prototext.Unmarshal([]byte(text), c); err != nil {
			t.Fatal(err)
		}
		log = append(log, entryAt(t, uint64(i+2), int64(i)*second, c))
	}
	return log
}

func TestRestoreKeepsImportProgressAndGracePeriod(t *testing.T) {
	l := newTimeline(t)
	l.do(twoPasses()...)
	if bad := checkCounters(l.State); bad != "" {
		t.Error(bad)
	}
	v := l.back().View()
	defer v.Close()
	manifests, tags, err := v.Seen("old").In("a/b")
	if err != nil || len(manifests) != 1 || len(tags) != 1 || tags["t"].GetDate() != 11 {
		t.Errorf("got %v and %v, %v", manifests, tags, err)
	}
	if left := v.manifest("a/b", digestOf("1")).GetConfirmed() - v.ClusterTime(); left != AdoptedStay {
		t.Errorf("it stays for %d ns", left)
	}
}

func TestAnImportCannotClaimAPromotion(t *testing.T) {
	l := newTimeline(t)
	content := strings.ReplaceAll(twoPasses()[2], "facts {", `facts {copy {promoted_from: "a/trusted"} `)
	l.do(`raise_version {version: 11}`, `adopt_store {name: "old"}`, content)
	v := l.View()
	defer v.Close()
	if got := CopyOf(v.manifest("a/b", digestOf("1"))); !got.GetExternal() || len(got.GetPromotedFrom()) > 0 {
		t.Errorf("got %v, want an external copy", got)
	}
}
