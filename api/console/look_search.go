package console

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// digestsFound is how many manifests are offered for the beginning of a digest.
const digestsFound = 5

// digestBegun matches what pages, pods and logs show of a digest.
var digestBegun = regexp.MustCompile(`^(?:sha256:)?([0-9a-f]{7,64})$`)

// sought is what somebody typed. People paste whole references from a manifest or a log, such as HOST/team/app:v1, and write the
// stars of patterns.
type sought struct {
	// Name is a part of a repository's name, and Reference a part of a tag, a digest, or empty.
	Name, Reference string
}

func soughtIn(text, host string) sought {
	if _, rest, ok := strings.Cut(text, "://"); ok {
		text = rest
	}
	if strings.HasPrefix(text, "sha256:") || strings.HasPrefix(text, "sha512:") {
		return sought{Reference: text}
	}
	text, digest, _ := strings.Cut(strings.TrimPrefix(text, host+"/"), "@")
	if first, rest, ok := strings.Cut(text, "/"); ok && strings.Contains(first, ":") { // a project may have a dot, but no colon
		text = rest
	}
	name, tag, _ := strings.Cut(text, ":")
	return sought{Name: strings.Join(strings.Fields(strings.Trim(name, "/*")), "/"), Reference: cmp.Or(digest, tagPart(tag))}
}

// tagPart has _ for +, as Helm writes a version.
func tagPart(text string) string { return strings.ReplaceAll(strings.Trim(text, "*"), "+", "_") }

// referenceIn is what is sought within one repository.
func referenceIn(text string) string {
	if strings.Contains(text, ":") {
		return soughtIn(text, "").Reference
	}
	return tagPart(text)
}

// withoutHost answers the name without a first component that may be another name of the registry.
func (s sought) withoutHost() (sought, bool) {
	first, rest, nested := strings.Cut(s.Name, "/")
	return sought{rest, s.Reference}, nested && strings.Contains(first, ".")
}

// digests answers those of a repository's manifests that begin with text, or text if that is a whole one.
func (c *Console) digests(v *visit, repository, text string) (found []string, err error) {
	if _, err := meta.ParseDigest(text); err == nil {
		return []string{text}, nil
	}
	match := digestBegun.FindStringSubmatch(text)
	if match == nil {
		return nil, nil
	}
	below := match[1][:min(len(match[1]), 32)] // with 32 zeros after it, it is no digest that anybody has
	res, err := ask(v, c.calls.Repository.ListManifests, &adminv1.ListManifestsRequest{
		Repository: repository, PageSize: digestsFound, PageToken: "sha256:" + below + strings.Repeat("0", 64-len(below)),
	})
	for _, m := range res.GetManifests() {
		found = append(found, m.GetDigest())
	}
	return slices.DeleteFunc(found, func(d string) bool { return !strings.HasPrefix(d, "sha256:"+match[1]) }), err
}
