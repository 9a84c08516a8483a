package meta

import (
	"strings"
	"testing"
)

func TestBuildOutputIsEvictedBeforeRollbackImages(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=12\nterm n=1 keep=100h grace=1h")
	for _, name := range []string{"prod", "older", "newer"} {
		s.must(strings.ReplaceAll("push repo=p/a id=# digest=@#-layer size=10\nput repo=p/a digest=@# blobs=@#-layer", "#", name))
	}
	s.must("put repo=p/a digest=@prod blobs=@prod-layer tags=prod\nput repo=p/a digest=@next tags=prod")
	s.runEntry([]string{"tick by=30h"})
	s.must("begin-cycle untagged")
	for _, name := range []string{"@prod", "@older", "@newer"} {
		s.must("delete-untagged repo=p/a manifests=" + name)
	}
	s.must("quota project=p held=25\ntidy project=p")
	if got := s.runEntry([]string{"content?"}); !strings.Contains(got, "held=[@newer @prod]") {
		t.Error(got)
	}
}
