package meta

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Scope selects the repositories that are in a project and match a pattern. An empty field selects all.
type Scope struct{ Project, Pattern string }

func (s Scope) covers(repository string) bool {
	return (s.Project == "" || s.Project == ProjectOf(repository)) &&
		policy.Covers([]string{cmp.Or(s.Pattern, policy.Everything)}, repository)
}

// narrow returns the key prefix of the names that start with begin and can be in the scope. ok is false if there are none.
func (s Scope) narrow(begin string) (_ string, ok bool) {
	limits := patternPrefixes([]string{cmp.Or(s.Pattern, policy.Everything)})
	if s.Project != "" && s.Project != defaultProject {
		limits = append(limits, s.Project+"/")
	}
	for _, limit := range limits {
		if strings.HasPrefix(limit, begin) {
			begin = limit
		} else if !strings.HasPrefix(begin, limit) {
			return "", false
		}
	}
	return begin, true
}

// mayPull reports whether a repository is in the scope, is not being deleted, and may be pulled from by the caller.
func (b Browser) mayPull(s Scope, repository string) bool {
	return s.covers(repository) && b.rights.Allows(policy.Pull, repository) && !b.v.repository(repository).GetDeleting()
}

// scanPullable scans a range whose keys start with a repository, from the key after on, which omits the range's prefix.
// It visits only the repositories for which mayPull is true. each can skip the rest of a repository.
func (b Browser) scanPullable(r byte, s Scope, after []byte, each func(repository string, rest, value []byte) (skip, more bool)) {
	allowed := ""
	visit := func(k, value []byte) ([]byte, bool) {
		end := bytes.IndexByte(k, 0)
		if string(k[:end]) != allowed {
			if !b.mayPull(s, string(k[:end])) {
				return k[:end+1], true
			}
			allowed = string(k[:end])
		}
		skip, more := each(allowed, k[end+1:], value)
		if skip {
			return k[:end+1], more
		}
		return nil, more
	}
	if after != nil {
		after = keyAfter(after)
	}
	for _, prefix := range patternPrefixes(b.rights.Reach(policy.Pull)) {
		if begin, ok := s.narrow(prefix); ok && !b.v.scanSkipping(prefixKey(nil, r), begin, after, false, visit) {
			return
		}
	}
}

// SearchQuery selects a page of a search across repositories.
type SearchQuery struct {
	Scope
	// Token is Next of the previous page, or empty. Size is the maximum number of items, and at least 1.
	Token string
	Size  int
	// Spent is called before each image or tag that is examined, except the first. If it returns true, the page ends and
	// is marked Unfinished.
	Spent func() bool
	// Tags, unless it is nil, receives the coverage of a page of Violations.
	Tags *TagCoverage
	// Untagged makes Violations treat each untagged image as a tag with an empty name.
	Untagged bool
}

// TagCoverage counts the tags to which a policy applies. Unchecked are those among them that violate no rule, but whose scan or
// verification is missing or outdated.
type TagCoverage struct{ Tags, Unchecked int64 }

// searchPage collects the items of a search. It looks for one item beyond the page, so that the last page has no token.
type searchPage[T any] struct {
	Page[T]
	query SearchQuery
	// examined is the token of the last row that was examined, and last that of the last item.
	examined, last string
}

// examine calls find for the row with the given token, and reports whether the search goes on.
func (p *searchPage[T]) examine(token string, find func() (T, bool)) (more bool) {
	if p.examined != "" && p.query.Spent() {
		p.Next, p.Unfinished = p.examined, len(p.Items) < p.query.Size
		return false
	}
	item, found := find()
	if found && len(p.Items) == p.query.Size {
		p.Next = p.last // examined depends on what the node has in memory
		return false
	}
	p.examined = token
	if found {
		p.Items, p.last = append(p.Items, item), token
	}
	return true
}

func invalidSearchToken(token string) error {
	return invalid(metav1.Noun_NOUN_CURSOR, "page_token: got %q, expected a token from this list: start at the first page", clip(token))
}

// usePrivateCache gives the view its own row cache. A search reads some rows again and again, and many others once, which
// must not evict the rows that pulls need.
func (v *View) usePrivateCache() { v.cache = &rowCache{} }

// Violations returns a page of the tags that violate an admission rule at the wall time now, in the repositories that the
// caller may pull from. item converts a tag, or returns false to skip it.
func Violations[T any](b Browser, q SearchQuery, now int64, item func(repository string, tag TagItem) (T, bool)) (Page[T], error) {
	from, ok := parseImageToken(q.Token)
	if !ok {
		return Page[T]{}, invalidSearchToken(q.Token)
	}
	v, p := b.v, searchPage[T]{query: q}
	// counted is the coverage so far, and listed that up to the last item, after which the next page may start.
	var counted, listed TagCoverage
	v.usePrivateCache()
	b.walkUnderRules(q, from, func(at TagCursor, image Image) bool {
		return p.examine(at.Repository+":"+at.Tag, func() (none T, _ bool) {
			var rulings []Ruling // errors are kept in v.err
			if image.Untagged {
				rulings, _ = v.RulingsByDigest(image.Repository, image.Digest, now)
			} else if image.Tag != "" && v.Gated(image.Repository, image.Tag) {
				rulings, _ = v.Rulings(image.Repository, image.Tag, image.Digest, now)
			}
			if len(rulings) == 0 {
				return none, false
			}
			counted.Tags++
			if !slices.ContainsFunc(rulings, func(r Ruling) bool { return r.Standing == Unmet }) {
				if slices.ContainsFunc(rulings, func(r Ruling) bool { return r.Standing == Pending || r.Unscanned || r.outdated }) {
					counted.Unchecked++
				}
				return none, false
			}
			row := cmp.Or(v.tag(image.Repository, image.Tag), &metav1.Tag{Digest: image.Digest.Bytes()})
			converted, found := item(image.Repository, TagItem{image.Tag, row})
			if found && len(p.Items) < q.Size {
				listed = counted
			}
			return converted, found
		})
	})
	if p.Next != "" && p.Next == p.last {
		counted = listed
	}
	if q.Tags != nil {
		*q.Tags = counted
	}
	return p.Page, v.err
}

func parseImageToken(token string) (at TagCursor, ok bool) {
	at.Repository, at.Tag, ok = strings.Cut(token, ":")
	isPosition := at.Tag == "" || strings.HasPrefix(at.Tag, digestCursor) || ParseTag(at.Tag) == nil
	return at, token == "" || (ok && isPosition && ParseRepository(at.Repository) == nil)
}

// walkUnderRules calls each for the images after a cursor, in the pullable repositories that have admission rules, until it returns
// false. In between, it passes positions with a zero Image, so that a search that finds no image can end in time.
func (b Browser) walkUnderRules(q SearchQuery, at TagCursor, each func(TagCursor, Image) bool) {
	set, more := TaggedImages, true
	if q.Untagged {
		set = ListedImages
	}
	visit := func(image Image) error {
		more = more && each(at, image)
		return nil
	}
	for repository := range b.pullableRepositories(q.Scope, at.Repository) {
		if repository != at.Repository {
			at = TagCursor{Repository: repository}
			more = each(at, Image{})
		}
		isCurrent := func(name string) bool { return name == repository }
		for more && b.v.HasVerdictRules(repository) {
			done, err := b.v.WalkImages(&at, set, repository, isCurrent, maxSkipped, visit)
			if done || err != nil || !isCurrent(at.Repository) { // the error is kept in v.err
				break
			}
			more = more && each(at, Image{})
		}
		if !more {
			return
		}
	}
}
