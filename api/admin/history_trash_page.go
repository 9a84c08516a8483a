package admin

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxTrashVisits limits the history rows that are read for one page of the trash. Most rows of an old history are no
// longer in the trash.
const maxTrashVisits = 20_000

var errPageFull = errors.New("the page is full")

// trashPager fills one page of the trash.
type trashPager struct {
	historyService
	out *adminv1.ListTrashResponse
	// room and visits are the remaining page size and row budget. last is the key of the last value that was read.
	room, visits int
	last         []byte
}

func (h historyService) trashPage(ctx context.Context, req *adminv1.ListTrashRequest) (*adminv1.ListTrashResponse, error) {
	n, err := pageSize(req.GetPageSize())
	in, inErr := parsePattern(cmp.Or(req.GetRepositories(), policy.Everything))
	if err := cmp.Or(err, inErr); err != nil {
		return nil, err
	}
	p := &trashPager{historyService: h, out: &adminv1.ListTrashResponse{}, room: n, visits: maxTrashVisits}
	var begun meta.Life
	if req.GetPageToken() != "" {
		var ok bool
		p.last, err = base64.RawURLEncoding.DecodeString(req.GetPageToken())
		if begun, ok = meta.LifeOf(p.last); err != nil || !ok || !in.covers(begun.Repository) {
			return nil, invalidField(metav1.Noun_NOUN_CURSOR, "page_token", "expected a token from a previous page")
		}
		err = p.addLife(ctx, begun, p.last)
	}
	if err == nil {
		err = h.eachLifeAfter(ctx, string(in), begun, func(life meta.Life) error { return p.addLife(ctx, life, nil) })
	}
	if errors.Is(err, errPageFull) {
		p.out.NextPageToken, err = base64.RawURLEncoding.EncodeToString(p.last), nil
	}
	return p.out, err
}

// addLife adds the values of one life whose keys are greater than after.
func (p *trashPager) addLife(ctx context.Context, life meta.Life, after []byte) error {
	former, visible, err := p.isVisible(ctx, life)
	for more := visible; more && err == nil; {
		err = viewAsCaller(ctx, p.ledger, life.Repository, func(v callerView) (err error) {
			var values []meta.Value
			if values, more, err = v.History().Values(life, "", after, defaultPageSize); err != nil {
				return err
			}
			for _, value := range values {
				listed := onTrashPage(v, value)
				if (listed && p.room == 0) || p.visits == 0 {
					return errPageFull
				}
				p.visits, p.last, after = p.visits-1, value.Key, value.Key
				if !listed {
					continue
				}
				p.room--
				if former == nil {
					p.out.Values = append(p.out.Values, valueOf(v.View, value))
					continue
				}
				p.out.Values = append(p.out.Values, deletedRepository(v, life, former))
				p.last, more = life.End(), false
				break
			}
			return nil
		})
	}
	return err
}

// onTrashPage reports whether a value, or the deleted repository that it belongs to, is listed.
func onTrashPage(v callerView, value meta.Value) bool {
	if v.History().NameReused(value.Life) { // listed until its last content is restored into the new repository
		return inTrash(v, value) && value.GetEnding() == metav1.Ending_ENDING_WITH_REPOSITORY
	}
	return inTrash(v, value) || v.Restoring(value.Repository) // hidden until its restore is repeated
}

// deletedRepository returns the single entry that represents a deleted repository.
func deletedRepository(v callerView, life meta.Life, former *metav1.FormerLife) *adminv1.Value {
	whole := meta.Value{FormerValue: &metav1.FormerValue{Ended: former.GetDeleted(), Ending: metav1.Ending_ENDING_WITH_REPOSITORY}}
	ending, _ := whole.Words()
	return &adminv1.Value{
		Repository: life.Repository, Since: actOf(former.GetCreated()), Ended: actOf(former.GetDeleted()), Ending: ending,
		HeldUntil: timestampOf(v.WallTimeOf(former.GetUntil())), Restorable: !v.Proxies().BlocksRestore(meta.Value{Life: life}),
		NameReused: v.History().NameReused(life),
	}
}
