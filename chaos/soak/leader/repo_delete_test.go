package leader

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestNewLeaderResumesRepositoryDeletion crashes the leader after the first step of a repository deletion, and verifies
// that the next leader completes it. There are no later writes, so the idle cluster's clock must detect that the deletion
// is overdue.
func TestNewLeaderResumesRepositoryDeletion(t *testing.T) {
	t.Parallel()
	const pushes, tagsEach = 150, 10 // one step deletes 1,000 rows
	b := newInterrupter(t, "")
	r := harness.NewClient(b.n.URL())
	defer r.HTTP.CloseIdleConnections()
	b.n.PushSmall("team/other", "v1")
	s := r.PushTiny(t, harness.TeamRepo, "v1")
	for i := range pushes {
		query := url.Values{}
		for j := range tagsEach {
			query.Add("tag", fmt.Sprint("dev-", i, "-", j))
		}
		_, err := r.Expect(t.Context(), http.StatusCreated, http.MethodPut, s.DigestPath()+"?"+query.Encode(), http.Header{"Content-Type": {harness.MediaManifest}}, s.Manifest)
		harness.Must(t, err)
	}
	other := pullAllImages(b.n, "team/other")

	if b.interruptAt("DeleteRepository", 0, "repo", "remove", harness.TeamRepo, "--yes") == nil {
		t.Fatal("the deletion succeeded although its node exited")
	}
	r.HTTP.CloseIdleConnections()
	harness.Eventually(t, 5*time.Minute, "the deletion to finish", func() error {
		harness.Sleep(t.Context(), 5*time.Second)
		_, err := b.n.CLI("repo", "restore", harness.TeamRepo, "--dry-run") // a dry run writes nothing
		return err
	})
	b.n.MustCLI("repo", "restore", harness.TeamRepo, "--yes")
	if history := b.n.MustCLI("tag", "history", harness.TeamRepo+":v1", "-o", "json"); !strings.Contains(history, "system:trash") {
		t.Errorf("the last tag was not removed by the leader: %s", history)
	}
	b.n.WaitForOutput(fmt.Sprintf(`"%d"`, pushes*tagsEach+1), "repo", "list", "-o", "json")
	if _, err := r.PullImage(t.Context(), harness.TeamRepo, "v1"); err != nil || !slices.Equal(pullAllImages(b.n, "team/other"), other) {
		t.Errorf("the restored image cannot be pulled (%v), or the other repository changed", err)
	}
	b.d.WaitConverged()
}
