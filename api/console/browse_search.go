package console

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// digestsFound is the maximum number of manifests shown for a digest prefix.
const digestsFound = 5

// digestPrefix matches an abbreviated digest, as shown by the console, pods and logs.
var digestPrefix = regexp.MustCompile(`^(?:sha256:)?([0-9a-f]{7,64})$`)

// searchQuery is a parsed search. Users paste complete references such as HOST/team/app:v1, and type wildcards.
type searchQuery struct {
	// Name is a substring of a repository name. Reference is a substring of a tag, a digest, or empty.
	Name, Reference string
}

func parseSearch(text, host string) searchQuery {
	if _, rest, ok := strings.Cut(text, "://"); ok {
		text = rest
	}
	if strings.HasPrefix(text, "sha256:") || strings.HasPrefix(text, "sha512:") {
		return searchQuery{Reference: text}
	}
	text, digest, _ := strings.Cut(strings.TrimPrefix(text, host+"/"), "@")
	if first, rest, ok := strings.Cut(text, "/"); ok && strings.Contains(first, ":") { // a project can contain a dot, but not a colon
		text = rest
	}
	name, tag, _ := strings.Cut(text, ":")
	return searchQuery{Name: strings.Join(strings.Fields(strings.Trim(name, "/*")), "/"), Reference: cmp.Or(digest, tagPart(tag))}
}

// searchedWords returns the text to find in descriptions, or "" if the search is too long for one.
func (v *visit) searchedWords() string {
	if utf8.RuneCountInString(v.query("q")) > meta.MaxDescriptionCharacters {
		return ""
	}
	return strings.Trim(v.query("q"), "*")
}

// tagPart trims wildcards and replaces + with _, as Helm does in versions.
func tagPart(text string) string { return strings.ReplaceAll(strings.Trim(text, "*"), "+", "_") }

// parseReference returns the tag or digest to search for within one repository.
func parseReference(text string) string {
	if strings.Contains(text, ":") {
		return parseSearch(text, "").Reference
	}
	return tagPart(text)
}

// withoutHost removes the name's first component, and reports whether it could be another host name of the registry.
func (s searchQuery) withoutHost() (searchQuery, bool) {
	first, rest, nested := strings.Cut(s.Name, "/")
	return searchQuery{rest, s.Reference}, nested && strings.Contains(first, ".")
}

// digests returns the digests of the repository's manifests that start with text, or text itself if it is a complete
// digest.
func (c *Console) digests(v *visit, repository, text string) (found []string, err error) {
	if _, err := meta.ParseDigest(text); err == nil {
		return []string{text}, nil
	}
	match := digestPrefix.FindStringSubmatch(text)
	if match == nil {
		return nil, nil
	}
	// Padded with at least 32 zeros, the page token sorts before every digest with the prefix, and is itself no real digest.
	prefix := match[1][:min(len(match[1]), 32)]
	res, err := invoke(v, c.api.Repository.ListManifests, &adminv1.ListManifestsRequest{
		Repository: repository, PageSize: digestsFound, PageToken: "sha256:" + prefix + strings.Repeat("0", 64-len(prefix)),
	})
	for _, m := range res.GetManifests() {
		found = append(found, m.GetDigest())
	}
	return slices.DeleteFunc(found, func(d string) bool { return !strings.HasPrefix(d, "sha256:"+match[1]) }), err
}
