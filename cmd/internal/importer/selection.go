package importer

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// selector is NAME, NAME:TAG or NAME@DIGEST; name and tag may be patterns.
type selector struct {
	text, name, tag string
	digest          meta.Digest
}

// parseSelectors parses the IMAGES arguments. Without arguments, it returns a selector for all images.
func parseSelectors(texts []string) (all []selector, err error) {
	if len(texts) == 0 {
		texts = []string{policy.Everything}
	}
	for _, text := range texts {
		s, err := parseSelector(text)
		if err != nil {
			return nil, fmt.Errorf("IMAGES: %w", err)
		}
		all = append(all, s)
	}
	return all, nil
}

func parseExclusions(texts []string) (all []selector, err error) {
	for _, text := range texts {
		s, err := parseSelector(text)
		if err == nil && s.digest != "" {
			err = fmt.Errorf("got %q, expected NAME or NAME:TAG", text)
		}
		if err != nil {
			return nil, fmt.Errorf("--exclude: %w", err)
		}
		all = append(all, s)
	}
	return all, nil
}

func parseSelector(text string) (s selector, err error) {
	s.text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff")) // xargs keeps the BOM and CR of a Windows file
	name, digest, pinned := strings.Cut(s.text, "@")
	var tagged bool
	s.name, s.tag, tagged = strings.Cut(name, ":")
	// CheckPattern requires a pattern to start with a project, but a selector may start with a wildcard. Adding the
	// prefix "x/" lifts only that rule.
	switch {
	case policy.CheckPattern("x/"+s.name) != nil:
		return s, fmt.Errorf("got %q, expected a lowercase repository name, where * matches any characters except a slash, "+
			"and a final ** matches all nested repositories", text)
	case pinned && (tagged || s.isPattern()):
		return s, fmt.Errorf("got %q, expected a digest after one repository, without a tag", text)
	case pinned:
		s.digest, err = meta.ParseDigest(digest)
	case tagged:
		err = policy.CheckTagPattern(s.tag)
	}
	return s, err
}

func (s selector) isPattern() bool { return strings.Contains(s.name, "*") }

// needsListing reports whether the selector requires listing the tags of a repository.
func (s selector) needsListing() bool {
	return s.digest == "" && (s.tag == "" || strings.Contains(s.tag, "*") || s.isPattern())
}

func (s selector) covers(repository string) bool { return policy.Covers([]string{s.name}, repository) }

// matchesTag reports whether the selector matches a tag. A selector without a tag or digest matches every tag, and also
// "", which stands for an untagged manifest.
func (s selector) matchesTag(tag string) bool {
	return s.digest == "" && (s.tag == "" || (tag != "" && policy.MatchesTag([]string{s.tag}, tag)))
}

// nameMapping maps repository names at the source to names in the target.
type nameMapping struct {
	prefix string
	// renames holds (OLD, NEW) pairs, with the longest OLD first.
	renames [][2]string
}

func parseNameMapping(prefix string, renames []string) (n nameMapping, err error) {
	n.prefix = strings.TrimSuffix(prefix, "/")
	if prefix != "" {
		if err := meta.ParseRepository(n.prefix); err != nil {
			return n, fmt.Errorf("--prefix: %w", err)
		}
	}
	bare := func(name string) string { return strings.TrimSuffix(strings.TrimSuffix(name, "/**"), "/") }
	for _, text := range renames {
		old, next, ok := strings.Cut(text, "=")
		old, next = bare(old), bare(next)
		if !ok || old == "" || strings.Contains(old, "*") || (next != "" && meta.ParseRepository(next) != nil) {
			return n, fmt.Errorf("--rename: got %q, expected OLD=NEW, where both are repository name prefixes; "+
				"an empty NEW removes the prefix OLD", text)
		}
		if slices.ContainsFunc(n.renames, func(r [2]string) bool { return r[0] == old }) {
			return n, fmt.Errorf("--rename: got %q twice", old)
		}
		n.renames = append(n.renames, [2]string{old, next})
	}
	slices.SortFunc(n.renames, func(a, b [2]string) int { return cmp.Compare(len(b[0]), len(a[0])) })
	return n, nil
}

func (n nameMapping) targetName(repository string) (string, error) {
	for _, r := range n.renames {
		if rest, ok := strings.CutPrefix(repository+"/", r[0]+"/"); ok {
			repository = strings.Trim(r[1]+"/"+rest, "/")
			break
		}
	}
	// Validate before joining the prefix, so that a name from an archive cannot escape it with "..".
	if err := meta.ParseRepository(repository); err != nil {
		return "", fmt.Errorf("%w; use --rename to choose another name", err)
	}
	repository = path.Join(n.prefix, repository)
	return repository, meta.ParseRepository(repository)
}
