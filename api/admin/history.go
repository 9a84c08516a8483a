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

// historyService implements HistoryService. Other services embed it for the ledger and the trash.
//
// A life (meta.Life) is one repository from its creation to its deletion; a name that is reused has several. A value
// (meta.Value) is a digest that a tag pointed to, or a manifest without a tag.
type historyService struct {
	ledger   meta.Ledger
	noDelete bool
	Lifecycle
	merger signatureMerger
}

// Lifecycle holds the node's functions that the trash and retention need. Each field is optional.
type Lifecycle struct {
	// Rest returns a throttling function that a long job calls periodically, to leave CPU time for requests. That
	// function fails once ctx is done.
	Rest func(ctx context.Context) func() error
	// RestInteractive replaces Rest for a read that a user waits for.
	RestInteractive func(ctx context.Context) func() error
	// RestAfter is the time for which a read that a user waits for runs at full speed. Default: 0.
	RestAfter time.Duration
	// CheckSchedule validates a retention schedule.
	CheckSchedule func(string) error
	// Retired returns the time by which a snapshot taken now will have expired, or zero if that is unknown.
	Retired func() time.Time
}

func (l Lifecycle) throttle(ctx context.Context) func() error {
	if l.Rest == nil {
		return ctx.Err
	}
	return l.Rest(ctx)
}

// throttleIfLong is like throttle, for a read that a user waits for. It starts to throttle after l.RestAfter.
func (l Lifecycle) throttleIfLong(ctx context.Context) func() error {
	began, throttle := time.Now(), l.throttle(ctx)
	if l.RestInteractive != nil {
		throttle = l.RestInteractive(ctx)
	}
	return func() error {
		if time.Since(began) < l.RestAfter {
			return context.Cause(ctx)
		}
		return throttle()
	}
}

func (h historyService) ListHistory(ctx context.Context, req *adminv1.ListHistoryRequest) (*adminv1.ListHistoryResponse, error) {
	n, err := pageSize(req.GetPageSize())
	if err := cmp.Or(err, meta.ParseRepository(req.GetRepository()), meta.ParseTag(req.GetTag())); err != nil {
		return nil, err
	}
	out := &adminv1.ListHistoryResponse{}
	return out, viewAsCaller(ctx, h.ledger, req.GetRepository(), func(v callerView) error {
		life, _, err := v.History().Life(v.id, req.GetRepository(), meta.Point{})
		if err := cmp.Or(v.History().Kept(), err); err != nil {
			return err
		}
		if life, err = v.lifeWithTag(life, req.GetTag()); err != nil {
			return err
		}
		values, next, err := v.History().Of(life, req.GetTag(), req.GetPageToken(), n)
		for _, value := range values {
			entry := valueOf(v.View, value)
			if entry.GetEnded() != nil && v.Proxies().BlocksRestore(value) { // clients show held_until as the deadline for a restore
				entry.HeldUntil, entry.Released = nil, "cache"
			}
			out.Values = append(out.Values, entry)
		}
		out.NextPageToken = next
		return err
	})
}

// lifeWithTag returns first if it has a history of the tag, or else the most recently deleted repository of the same name that
// has one and is visible to the caller. If there is none, it returns first.
func (v callerView) lifeWithTag(first meta.Life, tag string) (meta.Life, error) {
	lives, err := v.visibleDeleted(first.Repository)
	for _, life := range append([]meta.Life{first}, lives...) {
		if _, _, missing := v.History().Of(life, tag, "", 1); missing == nil {
			return life, err
		}
	}
	return first, err
}

// visibleDeleted lists the deleted repositories of a name that the caller may see, the most recently deleted first.
func (v callerView) visibleDeleted(repository string) (lives []meta.Life, err error) {
	all, err := v.History().Deleted(repository)
	for i := 0; i < len(all) && err == nil; i++ {
		var visible bool
		_, visible, err = v.History().Visible(v.id, all[i])
		if visible {
			lives = append(lives, all[i])
		}
	}
	return lives, err
}

func (h historyService) ListTrash(
	ctx context.Context, req *adminv1.ListTrashRequest, to *connect.ServerStream[adminv1.ListTrashResponse],
) error {
	if err := h.checkNameExists(ctx, req.GetRepositories()); err != nil {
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
		if _, visible, err := h.isVisible(ctx, life); !visible {
			return err
		}
		out := &adminv1.ListTrashResponse{}
		return h.eachValue(ctx, life, "", func(v callerView, value meta.Value) {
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

// inTrash reports whether a value is kept in the trash and its tag does not point to it again.
func inTrash(v callerView, value meta.Value) bool {
	return value.Claims() && v.History().Now(value) != meta.Digest(value.GetDigest())
}

// repoPattern is a repository name or pattern, as in the "repositories" field of a request. parsePattern validates one.
type repoPattern string

func parsePattern(pattern string) (repoPattern, error) {
	if err := policy.CheckPattern(pattern); err != nil {
		return "", invalidField(metav1.Noun_NOUN_NAME, "repositories", "%v", err)
	}
	return repoPattern(pattern), nil
}

// prefix returns the common prefix of all matching names.
func (p repoPattern) prefix() string {
	prefix, _, _ := strings.Cut(string(p), "*")
	return prefix
}

// name returns the repository if p has no wildcard, and otherwise "".
func (p repoPattern) name() string {
	if p.prefix() == string(p) {
		return string(p)
	}
	return ""
}

func (p repoPattern) covers(repository string) bool {
	return policy.Covers([]string{string(p)}, repository)
}

// notFoundError returns the error for a pattern that matches no repository. A plain name was usually meant as a project.
func (p repoPattern) notFoundError() error {
	if p.name() == "" {
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_REPOSITORY, "%s matches no repository: %s", p,
			cmp.Or(defaultProjectNote(string(p)), "is it spelled right?"))
	}
	return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_REPOSITORY, "repository %s: not found; %s", p,
		cmp.Or(defaultProjectNote(p.name()+"/**"), "the pattern for all repositories below it is '"+p.name()+"/**'"))
}

// checkMatches returns an error if p matches no repository, unless p is **. The caller must have a permission on all of
// p.
func (p repoPattern) checkMatches(v *meta.View) error {
	if matches, err := v.Matches(string(p)); err != nil || matches || p == policy.Everything {
		return err
	}
	return p.notFoundError()
}

// checkNameExists returns an error if pattern is a plain name and the caller can see no existing or deleted repository of
// that name.
func (h historyService) checkNameExists(ctx context.Context, pattern string) error {
	if repoPattern(pattern).name() == "" || policy.CheckPattern(pattern) != nil {
		return nil
	}
	return viewAsCaller(ctx, h.ledger, pattern, func(v callerView) error {
		_, _, err := v.History().Life(v.id, pattern, meta.Point{})
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			return repoPattern(pattern).notFoundError()
		}
		return err
	})
}

// eachLife calls fn for each life with history, of the matching repositories on which the caller has the method's
// permission.
func (h historyService) eachLife(ctx context.Context, pattern string, fn func(meta.Life) error) error {
	return h.eachLifeAfter(ctx, pattern, meta.Life{}, fn)
}

func (h historyService) eachLifeAfter(ctx context.Context, pattern string, after meta.Life, fn func(meta.Life) error) error {
	in, err := parsePattern(pattern)
	for more := true; more && err == nil; {
		var lives []meta.Life
		err = viewAsCaller(ctx, h.ledger, in.name(), func(v callerView) (err error) {
			for _, prefix := range v.Browse(v.rights).Prefixes(methodOf(ctx).verb, meta.Scope{Pattern: pattern}) {
				found, readErr := v.History().Lives(prefix, after, defaultPageSize-len(lives))
				lives, err = append(lives, found...), cmp.Or(err, readErr)
			}
			more = len(lives) == defaultPageSize
			if more {
				after = lives[len(lives)-1]
			}
			lives = slices.DeleteFunc(lives, func(l meta.Life) bool {
				return !in.covers(l.Repository) || !v.rights.Allows(methodOf(ctx).verb, l.Repository)
			})
			return err
		})
		for i := 0; i < len(lives) && err == nil; i++ {
			err = fn(lives[i])
		}
	}
	return err
}

// isVisible reports whether the caller may see a life. former is its row if it is deleted.
func (h historyService) isVisible(ctx context.Context, life meta.Life) (former *metav1.FormerLife, visible bool, err error) {
	err = viewAsCaller(ctx, h.ledger, life.Repository, func(v callerView) (err error) {
		former, visible, err = v.History().Visible(v.id, life)
		return err
	})
	return former, visible && err == nil, err
}

// eachValue calls visit for each former value of a life, or of one of its tags. It calls afterPage after each page,
// outside any View.
func (h historyService) eachValue(
	ctx context.Context, life meta.Life, tag string, visit func(callerView, meta.Value), afterPage func() error,
) (err error) {
	throttle := h.throttle(ctx)
	for after, more := []byte(nil), true; more && err == nil; {
		err = viewAsCaller(ctx, h.ledger, life.Repository, func(v callerView) error {
			values, next, err := v.History().Values(life, tag, after, defaultPageSize)
			for _, value := range values {
				visit(v, value)
				after = value.Key
			}
			more = next
			return err
		})
		if err == nil {
			err = cmp.Or(afterPage(), throttle())
		}
	}
	return err
}

// parseTagAndDigest validates the tag and the digest by which a request selects values. Either may be empty.
func parseTagAndDigest(tag, digest string) (d meta.Digest, err error) {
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
		Repository: value.Repository,
		Tag:        value.Tag,
		Digest:     meta.Digest(value.GetDigest()).String(),
		Since:      actOf(value.GetSince()),
		Restored:   value.GetRestored(),
		Ended:      actOf(value.GetEnded()),
		Run:        value.GetRun(),
		Rule:       value.GetRule(),
		Restorable: v.History().Restorable(value) && !v.Proxies().BlocksRestore(value),
		NameReused: v.History().NameReused(value.Life),
	}
	out.Ending, out.Released = value.Words()
	if value.Claims() {
		out.HeldUntil = timestamppb.New(time.Unix(0, v.WallTimeOf(value.GetUntil())))
	}
	return out
}

func actOf(s *metav1.Stamp) *adminv1.Act {
	if s == nil {
		return nil
	}
	return &adminv1.Act{Index: s.GetIndex(), Time: stampTime(s), By: s.GetActor()}
}

// propose proposes a command on behalf of the caller.
func propose(ctx context.Context, ledger meta.Ledger, c *metav1.Command) (*metav1.Result, error) {
	c.Envelope = envelope(ctx)
	return ledger.Propose(ctx, c)
}

// try evaluates commands on behalf of the caller without applying them. See meta.View.Try.
func (v callerView) try(ctx context.Context, commands ...*metav1.Command) (*metav1.Result, error) {
	for _, c := range commands {
		c.Envelope = envelope(ctx)
	}
	return v.Try(commands...)
}
