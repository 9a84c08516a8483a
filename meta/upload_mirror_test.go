package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestMirrorUploadsAreLimitedAndCleanedUp(t *testing.T) {
	id := func(i int) string { return fmt.Sprintf("%032d", i) }
	save := func(i int, sealed string) string {
		return fmt.Sprintf(`save_mirror_upload {mirror: "m" id: %q sealed: %q}`, id(i), sealed)
	}
	l := newTimeline(t)
	expectRows := func(l timeline, want int) {
		t.Helper()
		l.view(func(v *View) {
			if got := len(rowsOf(v, rangeMirrorUpload)); got != want {
				t.Errorf("got %d rows, want %d", got, want)
			}
		})
	}
	l.do(`raise_version {version: 9}`, `put_remote {remote {name: "r" url: "https://r.example.com"}}`,
		`create_mirror {name: "m" rule {repositories: "**" remote: "r" remote_repositories: "**"}}`)
	l.expect(metav1.Kind_KIND_UNSUPPORTED, save(0, "a"))
	l.do(`raise_version {version: 10}`)
	l.expect(metav1.Kind_KIND_INVALID, `save_mirror_upload {mirror: "m" id: "short"}`, save(0, strings.Repeat("a", maxMirrorUploadSize+1)))

	const start = 1 << 61
	for i := range maxMirrorUploads + 1 {
		l.at(start+int64(i), save(i, "a"))
	}
	expectRows(l, maxMirrorUploads)
	l.view(func(v *View) {
		for i, want := range []string{"", "a"} {
			if got, err := v.MirrorUpload("m", [32]byte([]byte(id(i)))); string(got) != want || err != nil {
				t.Errorf("upload %d is %q, %v, want %q", i, got, err, want)
			}
		}
	})
	expectRows(l.back(), 0)

	l.at(start+maxMirrorUploads, save(5, ""))
	expectRows(l, maxMirrorUploads-1)
	l.at(start+mirrorUploadLife+maxMirrorUploads-1, save(0, "a"))
	expectRows(l, 2)
	l.do(`remove_mirror {name: "m"}`)
	expectRows(l, 0)
	l.expect(metav1.Kind_KIND_UNKNOWN, save(0, "a"))
}
