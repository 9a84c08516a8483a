package meta

import (
	"strings"
	"testing"
)

// BenchmarkRename moves a repository of b.N images to another project, including the cleanup. Each image has a tag, a shared
// layer and its own layer. Use -benchtime 100000x to set the size.
func BenchmarkRename(b *testing.B) {
	s := &storyRunner{t: b, state: newState(b), names: map[string]string{}}
	s.accept("init version=11\nterm n=1\npush repo=a/old id=base digest=@base size=1")
	for i := range b.N {
		s.accept("push repo=a/old id=u%d digest=@l%[1]d size=1\nput repo=a/old digest=@m%[1]d blobs=@base,@l%[1]d tags=t%[1]d", i)
		s.log = nil
		clear(s.names)
	}
	s.accept(`start_rename {from: "a/old" repository: "b/new"}`)
	b.ResetTimer()
	for more := true; more; {
		more = strings.Contains(s.accept(`continue_rename {from: "a/old" repository: "b/new" limit: %d}`, renameStep), "more=true")
	}
	if tags := s.view().repository("b/new").GetTags(); tags != int64(b.N) {
		b.Fatalf("the new name has %d tags", tags)
	}
}
