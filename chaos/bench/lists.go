package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	tagsRepo      = "bench/tags"
	referrersRepo = "bench/referrers"
	manyRepos     = "many/"
	// largestPage is asked of a catalog, so that each server gives as much at once as it will.
	largestPage = 100_000
)

// List is a long list of names, and the ways to give it to each registry. Pontoon gets it by pushes. The others get it as
// directories, since pushes would take them many minutes. Every manifest is an empty index, which needs no layer.
type List struct {
	path     string
	names    []string // sorted
	optional bool     // a registry may lack its API
	repos    map[string][]entry
}

// entry is a manifest of a repository.
type entry struct {
	body []byte
	tags []string
}

// Tags is a repository with so many tags, a hundred of each manifest.
func Tags(count int) *List {
	l := &List{path: "/v2/" + tagsRepo + "/tags/list", names: numbered("build-", count), repos: map[string][]entry{}}
	for tags := range slices.Chunk(l.names, 100) {
		l.repos[tagsRepo] = append(l.repos[tagsRepo], entry{noted(tags[0], ""), tags})
	}
	return l
}

// Catalog is so many repositories with one tag each.
func Catalog(count int) *List {
	l := &List{path: fmt.Sprint("/v2/_catalog?n=", largestPage), names: numbered(manyRepos+"app-", count), repos: map[string][]entry{}}
	for _, name := range l.names {
		l.repos[name] = []entry{{noted(name, ""), []string{"latest"}}}
	}
	return l
}

// Referrers is a manifest to which so many others refer.
func Referrers(count int) *List {
	subject := noted("subject", "")
	l := &List{path: "/v2/" + referrersRepo + "/referrers/" + digestOf(subject), optional: true}
	entries := []entry{{subject, []string{"latest"}}}
	for _, name := range numbered("signature-", count) {
		body := noted(name, `,"artifactType":"application/vnd.example.signature","subject":{`+describe(mediaIndex, subject)+"}")
		entries, l.names = append(entries, entry{body: body}), append(l.names, digestOf(body))
	}
	slices.Sort(l.names)
	l.repos = map[string][]entry{referrersRepo: entries}
	return l
}

func numbered(prefix string, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%s%07d", prefix, i))
	}
	return names
}

func noted(note, more string) []byte {
	return indexOf("", fmt.Sprintf(`,"annotations":{"note":%q}%s`, note, more))
}

// Read asks for the whole list, page after page. Its latency ends with the last byte, before the names are checked.
func (l *List) Read(c *Client) Operation {
	return func(ctx context.Context) (done Done, _ error) {
		d, began := c.door(), time.Now()
		var pages [][]byte
		for path := l.path; path != "" && len(pages) <= len(l.names); {
			page, header, err := d.get(ctx, path)
			if refused, ok := errors.AsType[*statusError](err); ok && l.optional && refused.status == http.StatusNotFound {
				return done, ErrNoAPI
			}
			if err != nil {
				return done, err
			}
			pages, done.Bytes = append(pages, page), done.Bytes+int64(len(page))
			path, _, _ = strings.Cut(strings.TrimPrefix(header.Get("Link"), "<"), ">")
		}
		done.Waited = time.Since(began)
		return done, l.check(pages)
	}
}

func (l *List) check(pages [][]byte) error {
	var names []string
	for _, content := range pages {
		var page struct {
			Tags, Repositories []string
			Manifests          []struct{ Digest string }
		}
		if err := json.Unmarshal(content, &page); err != nil {
			return fmt.Errorf("decode %s: %w", l.path, err)
		}
		others := func(repo string) bool { return !strings.HasPrefix(repo, manyRepos) }
		names = append(append(names, page.Tags...), slices.DeleteFunc(page.Repositories, others)...)
		for _, m := range page.Manifests {
			names = append(names, m.Digest)
		}
	}
	if slices.Sort(names); !slices.Equal(names, l.names) {
		return fmt.Errorf("GET %s: its %d names are not the %d that there are", l.path, len(names), len(l.names))
	}
	return nil
}

// Push gives the list to a registry that sets many tags by one PUT.
func (l *List) Push(ctx context.Context, c *Client) error {
	var repos []string
	var entries []entry
	for repo, its := range l.repos {
		repos, entries = append(repos, slices.Repeat([]string{repo}, len(its))...), append(entries, its...)
	}
	return times(ctx, len(entries), func(ctx context.Context, i int) error {
		reference := digestOf(entries[i].body)
		if tags := entries[i].tags; len(tags) > 0 {
			reference += "?tag=" + strings.Join(tags, "&tag=")
		}
		return c.door().putManifest(ctx, repos[i], reference, mediaIndex, entries[i].body)
	})
}

// WriteDistribution writes as much of distribution's tree as its lists look at: a directory for each repository and tag.
func (l *List) WriteDistribution(root string) error {
	for repo, entries := range l.repos {
		tags := filepath.Join(root, "docker/registry/v2/repositories", repo, "_manifests/tags")
		for _, e := range entries {
			for _, tag := range e.tags {
				if err := os.MkdirAll(filepath.Join(tags, tag), 0o755); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// WriteZot writes an OCI layout for each repository.
func (l *List) WriteZot(root string) error {
	for repo, entries := range l.repos {
		files := map[string][]byte{"oci-layout": []byte(`{"imageLayoutVersion":"1.0.0"}`)}
		var descriptors []string
		for _, e := range entries {
			files["blobs/"+strings.Replace(digestOf(e.body), ":", "/", 1)] = e.body
			fields := describe(mediaIndex, e.body)
			if len(e.tags) == 0 {
				descriptors = append(descriptors, "{"+fields+"}")
			}
			for _, tag := range e.tags {
				descriptors = append(descriptors, fmt.Sprintf(`{%s,"annotations":{"org.opencontainers.image.ref.name":%q}}`, fields, tag))
			}
		}
		files["index.json"] = indexOf(strings.Join(descriptors, ","), "")
		if err := os.MkdirAll(filepath.Join(root, repo, "blobs/sha256"), 0o755); err != nil {
			return err
		}
		for name, content := range files {
			if err := os.WriteFile(filepath.Join(root, repo, name), content, 0o644); err != nil {
				return err
			}
		}
	}
	return nil
}
