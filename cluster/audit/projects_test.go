package audit

import (
	"crypto/sha256"
	"os"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (f *fixture) push(repository string) {
	sum := sha256.Sum256([]byte("{}"))
	f.propose(&metav1.Command{Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
		Repository: repository, Digest: append([]byte{1}, sum[:]...), MediaType: "application/x", Body: []byte("{}"), Size: 2,
	}}})
}

func (f *fixture) trimEvents(before uint64) {
	f.propose(&metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Before: before, Limit: 100}}})
}

func (f *fixture) wantUsed(t *Trail, project string, want bool) {
	f.Helper()
	if got, err := t.HadRepositories(f.Context(), project, time.Time{}); got != want || err != nil {
		f.Errorf("project %s: got %t and %v, expected %t", project, got, err, want)
	}
}

// AUDIT-9
func TestUsedProjectNamesAreKnownWithoutReadingTheLog(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var n readCounter
		f.push("old/app")
		f.push("flat")
		last := f.acquireLocks("a")
		f.run(f.open("two"))
		f.run(f.open("solo", n.attach))
		f.trimEvents(last)
		trail := f.open("solo", n.attach)
		trail.Record(&Record{Action: "repository.delete", Outcome: refused, Repository: "probed/app"})
		f.run(trail)
		f.push("new/app")
		for project, want := range map[string]bool{"old": true, "new": true, "flat": false, "probed": false} {
			f.wantUsed(trail, project, want)
		}
		if must(trail.HadRepositories(f.Context(), "old", time.Now())) {
			t.Error("a use before the given time counts")
		}
		time.Sleep(182 * day)
		f.wantUsed(trail, "old", false)
		n.wantFiles(f, 0)
	})
}

func TestUsedProjectNamesAreRecoveredFromTheLog(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.push("old/app")
		f.run(f.open("solo"))
		f.trimEvents(f.acquireLocks("a"))
		check(os.Truncate(f.files("solo/" + projectsFile)[0], 10))
		for _, id := range []string{"solo", "joined"} {
			trail := f.open(id)
			if _, err := trail.HadRepositories(f.Context(), "old", time.Time{}); meta.KindOf(err) != metav1.Kind_KIND_UNAVAILABLE {
				t.Errorf("%s, before its table is built: %v", id, err)
			}
			f.wantUsed(f.run(trail), "old", true)
			f.wantUsed(trail, "free", false)
		}
	})
}

func TestAnIncompleteSearchForProjectNamesIsRepeated(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.push("old/app")
		f.run(f.open("solo"))
		f.trimEvents(f.acquireLocks("a"))
		f.archive = nil
		f.conns["solo"].Close()
		f.wantUsed(f.run(f.open("joined")), "free", false)
		f.open("solo")
		f.wantUsed(f.run(f.open("joined")), "old", true)
	})
}

func TestARestoreKeepsTheProjectNamesThatItsStateLacks(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		r := trail.newNote("repository.create", "")
		r.User, r.Repository = "user:ann", "later/app"
		check(trail.writeNote(changes, r))
		f.run(trail)
		f.wantUsed(f.restore("restored"), "later", true)
	})
}

func TestProjectNamesExpireWithTheirRecords(t *testing.T) {
	withFixture(t, func(f *fixture) {
		trail := f.open("solo")
		for _, repository := range []string{"old/app", "recent/app", "new/app"} {
			time.Sleep(100 * day)
			f.push(repository)
		}
		f.wantUsed(trail, "recent", true)
		check((&sweeper{Trail: trail}).sweep(f.Context()))
		if used := trail.projects.table.Used; len(used) != 2 || !used["old"].IsZero() {
			t.Errorf("the table has %v, expected recent and new", used)
		}
	})
}
