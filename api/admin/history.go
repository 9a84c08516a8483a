package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// history serves HistoryService.
type history struct {
	ledger   meta.Ledger
	noDelete bool
	Lifecycle
}

// Lifecycle is what trash and retention need of the node. Each field may be nil.
type Lifecycle struct {
	// Rest makes what a long job calls now and then, to leave the machine to requests; that fails once ctx has ended.
	Rest func(ctx context.Context) func() error
	// CheckSchedule says what is wrong with the schedule of retention.
	CheckSchedule func(string) error
	// Retired answers by when a snapshot that is taken now will be retired; zero if nobody knows.
	Retired func() time.Time
}

func (l Lifecycle) rest(ctx context.Context) func() error {
	if l.Rest == nil {
		return ctx.Err
	}
	return l.Rest(ctx)
}

func (h history) ListHistory(ctx context.Context, req *adminv1.ListHistoryRequest) (*adminv1.ListHistoryResponse, error) {
	n, err := pageSize(req.GetPageSize())
	if err := cmp.Or(err, meta.ParseRepository(req.GetRepository()), meta.ParseTag(req.GetTag())); err != nil {
		return nil, err
	}
	out := &adminv1.ListHistoryResponse{}
	return out, look(ctx, h.ledger, req.GetRepository(), func(v sight) error {
		life, _, err := v.History().Life(v.id, req.GetRepository(), meta.Point{})
		if err := cmp.Or(v.History().Kept(), err); err != nil {
			return err
		}
		if life, err = v.lifeWithTag(life, req.GetTag()); err != nil {
			return err
		}
		values, next, err := v.History().Of(life, req.GetTag(), req.GetPageToken(), n)
		for _, value := range values {
			out.Values = append(out.Values, valueOf(v.View, value))
		}
		out.NextPageToken = next
		return err
	})
}

// lifeWithTag returns first if it has a history of the tag, or else the most recently deleted repository of the same name that
// has one and is visible to the caller. If there is none, it returns first.
func (v sight) lifeWithTag(first meta.Life, tag string) (meta.Life, error) {
	lives, err := v.visibleDeleted(first.Repository)
	for _, life := range append([]meta.Life{first}, lives...) {
		if _, _, missing := v.History().Of(life, tag, "", 1); missing == nil {
			return life, err
		}
	}
	return first, err
}

// visibleDeleted lists the deleted repositories of a name that the caller may see, the most recently deleted first.
func (v sight) visibleDeleted(repository string) (lives []meta.Life, err error) {
	all, err := v.History().Deleted(repository)
	for i := 0; i < len(all) && err == nil; i++ {
		var visible bool
		if _, visible, err = v.History().Visible(v.id, all[i]); visible {
			lives = append(lives, all[i])
		}
	}
	return lives, err
}

func (h history) ListTrash(ctx context.Context, req *adminv1.ListTrashRequest, to *connect.ServerStream[adminv1.ListTrashResponse]) error {
	if err := h.mistyped(ctx, req.GetRepositories()); err != nil {
		return err
	}
	if req.GetPageSize() != 0 || req.GetPageToken() != "" {
		page, err := h.trashPage(ctx, req)
		if err != nil {
			return err
		}
		return to.Send(page)
	}
	return h.eachLife(ctx, cmp.Or(req.GetRepositories(), policy.Everything), func(life meta.Life) error {
		if _, visible, err := h.visible(ctx, life); !visible {
			return err
		}
		out := &adminv1.ListTrashResponse{}
		return h.eachValue(ctx, life, "", func(v sight, value meta.Value) {
			if inTrash(v, value) {
				out.Values = append(out.Values, valueOf(v.View, value))
			}
		}, func() error {
			if len(out.Values) == 0 {
				return nil
			}
			defer out.Reset()
			return to.Send(out)
		})
	})
}

// inTrash says whether a value is held, and is not what its tag names again.
func inTrash(v sight, value meta.Value) bool {
	return value.Claims() && v.History().Now(value) != meta.Digest(value.GetDigest())
}

// selection is a field "repositories", which has been checked.
type selection string

func selectionOf(pattern string) (selection, error) {
	if err := policy.CheckPattern(pattern); err != nil {
		return "", invalid(metav1.Noun_NOUN_NAME, "repositories: %v", err)
	}
	return selection(pattern), nil
}

// prefix is what all its names begin with.
func (s selection) prefix() string {
	prefix, _, _ := strings.Cut(string(s), "*")
	return prefix
}

// name is its one repository; empty for a pattern.
func (s selection) name() string {
	if s.prefix() == string(s) {
		return string(s)
	}
	return ""
}

func (s selection) has(repository string) bool { return policy.Covers([]string{string(s)}, repository) }

// unknown is the refusal of a selection without a repository. A name is mostly that of a project.
func (s selection) unknown() error {
	if s.name() == "" {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_REPOSITORY, "%s matches no repository: %s", s,
			cmp.Or(beyond(string(s)), "is it spelled right?"))
	}
	return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_REPOSITORY, "repository %s: not found; %s", s,
		cmp.Or(beyond(s.name()+"/**"), "the pattern for all repositories below it is '"+s.name()+"/**'"))
}

// found refuses a selection that matches no repository, unless it is all. The caller must have a right on all of it.
func (s selection) found(v *meta.View) error {
	if matches, err := v.Matches(string(s)); err != nil || matches || s == policy.Everything {
		return err
	}
	return s.unknown()
}

// mistyped refuses a name of which the caller knows no repository, nor a deleted one. Anything but a name passes.
func (h history) mistyped(ctx context.Context, pattern string) error {
	if selection(pattern).name() == "" || policy.CheckPattern(pattern) != nil {
		return nil
	}
	return look(ctx, h.ledger, pattern, func(v sight) error {
		_, _, err := v.History().Life(v.id, pattern, meta.Point{})
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			return selection(pattern).unknown()
		}
		return err
	})
}

// eachLife calls fn with each life that has history, of the repositories that match and to which the caller has the method's right.
func (h history) eachLife(ctx context.Context, pattern string, fn func(meta.Life) error) error {
	return h.eachLifeAbove(ctx, pattern, meta.Life{}, fn)
}

func (h history) eachLifeAbove(ctx context.Context, pattern string, after meta.Life, fn func(meta.Life) error) error {
	in, err := selectionOf(pattern)
	for more := true; more && err == nil; {
		var lives []meta.Life
		err = look(ctx, h.ledger, in.name(), func(v sight) (err error) {
			lives, err = v.History().Lives(in.prefix(), after, pageDefault)
			if more = len(lives) == pageDefault; more {
				after = lives[len(lives)-1]
			}
			lives = slices.DeleteFunc(lives, func(l meta.Life) bool {
				return !in.has(l.Repository) || !v.rights.Allows(rightOf(ctx).verb, l.Repository)
			})
			return err
		})
		for i := 0; i < len(lives) && err == nil; i++ {
			err = fn(lives[i])
		}
	}
	return err
}

// visible reports whether the caller may see a life. former is its row if it is deleted.
func (h history) visible(ctx context.Context, life meta.Life) (former *metav1.FormerLife, visible bool, err error) {
	err = look(ctx, h.ledger, life.Repository, func(v sight) (err error) {
		former, visible, err = v.History().Visible(v.id, life)
		return err
	})
	return former, visible && err == nil, err
}

// eachValue calls see with each value of a life that has ended, or of one tag, and then after each page, outside any View.
func (h history) eachValue(ctx context.Context, life meta.Life, tag string, see func(sight, meta.Value), then func() error) (err error) {
	rest := h.rest(ctx)
	for after, more := []byte(nil), true; more && err == nil; {
		err = look(ctx, h.ledger, life.Repository, func(v sight) error {
			values, next, err := v.History().Values(life, tag, after, pageDefault)
			for _, value := range values {
				see(v, value)
				after = value.Key
			}
			more = next
			return err
		})
		if err == nil {
			err = cmp.Or(then(), rest())
		}
	}
	return err
}

// narrowed checks the tag and the digest by which a request chooses among values; each may be empty.
func narrowed(tag, digest string) (d meta.Digest, err error) {
	if digest != "" {
		d, err = meta.ParseDigest(digest)
	}
	if tag != "" {
		err = cmp.Or(err, meta.ParseTag(tag))
	}
	return d, err
}

func valueOf(v *meta.View, value meta.Value) *adminv1.Value {
	out := &adminv1.Value{
		Repository: value.Repository, Tag: value.Tag, Digest: meta.Digest(value.GetDigest()).String(),
		Since: actOf(value.GetSince()), Restored: value.GetRestored(), Ended: actOf(value.GetEnded()), Run: value.GetRun(), Rule: value.GetRule(),
		Restorable: v.History().Restorable(value), NameReused: v.History().NameReused(value.Life),
	}
	if out.Ending, out.Released = value.Words(); value.Claims() {
		out.HeldUntil = timestamppb.New(time.Unix(0, v.WallTimeOf(value.GetUntil())))
	}
	return out
}

func actOf(s *metav1.Stamp) *adminv1.Act {
	if s == nil {
		return nil
	}
	return &adminv1.Act{Index: s.GetIndex(), Time: wall(s), By: s.GetActor()}
}

// cause proposes a command in the caller's name.
func cause(ctx context.Context, ledger meta.Ledger, c *metav1.Command) (*metav1.Result, error) {
	c.Envelope = envelope(ctx)
	return ledger.Propose(ctx, c)
}

// try is cause for a preview; see meta.View.Try.
func (v sight) try(ctx context.Context, commands ...*metav1.Command) (*metav1.Result, error) {
	for _, c := range commands {
		c.Envelope = envelope(ctx)
	}
	return v.Try(commands...)
}
