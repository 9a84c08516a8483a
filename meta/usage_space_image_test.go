package meta

import (
	"fmt"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestImageReclaimableSpaceCountsOnlyExclusiveBlobs(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=7\nterm n=1 keep=1h")
	for i := range 6 { // a sum of powers of two shows which were counted
		s.must(fmt.Sprintf("push repo=r id=u%d digest=@b%[1]d size=%d", i, 1<<i))
	}
	s.must("put repo=r digest=@p0 blobs=@b0,@b1,@b2\nput repo=r digest=@p1 blobs=@b3\nput repo=r digest=@p2 blobs=@b4\n" +
		"put repo=r digest=@index children=@p0,@p1,@p2 tags=one,two\nput repo=r digest=@note subject=@index blobs=@b5")
	measure := func(image string) (Space, error) {
		v := s.state.View()
		defer v.Close()
		_, total, err := Measurement{Repositories: "r", By: ByTag, Image: digestOf(image), Rest: t.Context().Err}.Measure(v)
		return total, err
	}
	for _, step := range []struct {
		what, do string
		want     Space
	}{
		{"two tags and a referrer", "put repo=r digest=@unrelated", Space{Frees: 31}},
		{"a layer in another repository", "mount repo=other source=r digest=@b0\nput repo=other digest=@x blobs=@b0", Space{Shared: 1, Frees: 30}},
		{"a layer in the trash", "put repo=r digest=@gone blobs=@b1\ndelete-manifest repo=r digest=@gone", Space{Shared: 1, Held: 2, Frees: 28}},
		{"a platform with a tag", "put repo=r digest=@p1 blobs=@b3 tags=arm", Space{Shared: 9, Held: 2, Frees: 20}},
		{"a platform of another index", "put repo=r digest=@second children=@p2", Space{Shared: 25, Held: 2, Frees: 4}},
	} {
		s.must(step.do)
		if got, err := measure("index"); got != step.want || err != nil {
			t.Errorf("%s: got %+v, %v; want %+v", step.what, got, err, step.want)
		}
	}
	if _, err := measure("gone"); KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		t.Errorf("an image that is not there: got %v", err)
	}
}
