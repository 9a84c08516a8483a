package admin

import (
	"context"
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// racingLedger runs a function just before one of the proposed commands.
type racingLedger struct {
	meta.Ledger
	after     int
	meanwhile func()
}

func (l *racingLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if l.after--; l.after == -1 {
		l.meanwhile()
	}
	return l.Ledger.Propose(ctx, c)
}

func TestConcurrentDeletionSparesAReusedName(t *testing.T) {
	for name, c := range map[string]struct {
		cut, pushed, forEver bool
		want                 metav1.Kind
	}{
		"ended":                      {},
		"ended, for ever":            {forEver: true},
		"pushed to":                  {pushed: true},
		"pushed to, for ever":        {pushed: true, forEver: true, want: metav1.Kind_KIND_PRECONDITION},
		"cut before, then pushed to": {cut: true, pushed: true, want: metav1.Kind_KIND_CONFLICT},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			for i := range rowsPerDeleteStep / 10 {
				var tags []string
				for j := range 10 {
					tags = append(tags, fmt.Sprint(i, "-", j))
				}
				f.put(t, "a", "old", nil, "", tags...)
			}
			step := func() {
				removal := &metav1.DeleteRepository{Repository: "a", Limit: rowsPerDeleteStep}
				if _, err := propose(t.Context(), f.ledger, &metav1.Command{Kind: &metav1.Command_DeleteRepository{DeleteRepository: removal}}); err != nil {
					t.Fatal(err)
				}
			}
			ledger := &racingLedger{f.ledger, 1, func() {
				if step(); c.pushed {
					f.put(t, "a", "new", nil, "", "new")
				}
			}}
			if c.cut {
				step()
				ledger.after = 0
			}
			_, err := (&repositoryService{historyService: historyService{ledger: ledger}}).RemoveRepository(t.Context(), &adminv1.RemoveRepositoryRequest{Name: "a", ForEver: c.forEver})
			if meta.KindOf(err) != c.want || c.want == metav1.Kind_KIND_UNSPECIFIED && err != nil {
				t.Errorf("got %v, expected %v", err, c.want)
			}
			if tags, err := f.repositories.ListTags(t.Context(), &adminv1.ListTagsRequest{Repository: "a"}); (len(tags.GetTags()) == 1) != c.pushed {
				t.Errorf("afterwards: got %v, %v", tags, err)
			}
		})
	}
}
