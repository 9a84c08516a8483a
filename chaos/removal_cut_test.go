package chaos

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestTheNextLeaderEndsARemovalThatWasCut ends the leader after the first step of pontoon repo remove. Nobody writes afterwards, so
// the removal is found overdue by the clock of an idle cluster.
func TestTheNextLeaderEndsARemovalThatWasCut(t *testing.T) {
	t.Parallel()
	const pushes, tagsEach = 150, 10 // a step takes 1,000 rows
	b := newBrittle(t, "")
	r := at(b.n.url())
	defer r.client.CloseIdleConnections()
	b.n.takes("team/other", "v1")
	s := r.stock(t, teamRepo, "v1")
	for i := range pushes {
		query := url.Values{}
		for j := range tagsEach {
			query.Add("tag", fmt.Sprint("dev-", i, "-", j))
		}
		_, err := r.want(t.Context(), http.StatusCreated, http.MethodPut, s.byDigest()+"?"+query.Encode(), http.Header{"Content-Type": {mediaManifest}}, s.manifest)
		must(t, err)
	}
	other := b.n.wholeImages("team/other")

	if b.cutAt("DeleteRepository", 0, "repo", "remove", teamRepo, "--yes") == nil {
		t.Fatal("a removal whose node ended has succeeded")
	}
	r.client.CloseIdleConnections()
	eventually(t, 5*time.Minute, "the removal to end", func() error {
		pause(t.Context(), 5*time.Second)
		_, err := b.n.cli("repo", "restore", teamRepo, "--dry-run") // which writes nothing
		return err
	})
	b.n.operate("repo", "restore", teamRepo, "--yes")
	if history := b.n.operate("tag", "history", teamRepo+":v1", "-o", "json"); !strings.Contains(history, "system:trash") {
		t.Errorf("the last tag was not removed by the leader: %s", history)
	}
	b.n.prints(fmt.Sprintf(`"%d"`, pushes*tagsEach+1), "repo", "list", "-o", "json")
	if _, err := r.image(t.Context(), teamRepo, "v1"); err != nil || !slices.Equal(b.n.wholeImages("team/other"), other) {
		t.Errorf("the image that is back: %v; or the other repository has changed", err)
	}
	b.d.agree()
}
