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
	// largestPage is the page size requested from the catalog, so that each server returns its maximum.
	largestPage = 100_000
)

// List is a long list of names that can be loaded into each registry. Pontoon is loaded by pushes. The others are loaded
// by writing their directories, because pushes would take many minutes. Every manifest is an empty index, which needs no
// layers.
type List struct {
	path     string
	names    []string // sorted
	optional bool     // a registry may not implement this API
	repos    map[string][]entry
}

// entry is a manifest and its tags.
type entry struct {
	body []byte
	tags []string
}

// Tags returns a list of count tags in one repository, with 100 tags per manifest.
func Tags(count int) *List {
	l := &List{path: "/v2/" + tagsRepo + "/tags/list", names: numbered("build-", count), repos: map[string][]entry{}}
	for tags := range slices.Chunk(l.names, 100) {
		l.repos[tagsRepo] = append(l.repos[tagsRepo], entry{annotatedIndex(tags[0], ""), tags})
	}
	return l
}

// Catalog returns a list of count repositories with one tag each.
func Catalog(count int) *List {
	l := &List{path: fmt.Sprint("/v2/_catalog?n=", largestPage), names: numbered(manyRepos+"app-", count), repos: map[string][]entry{}}
	for _, name := range l.names {
		l.repos[name] = []entry{{annotatedIndex(name, ""), []string{"latest"}}}
	}
	return l
}

// Referrers returns a list of count referrers of one manifest.
func Referrers(count int) *List {
	subject := annotatedIndex("subject", "")
	l := &List{path: "/v2/" + referrersRepo + "/referrers/" + digestOf(subject), optional: true}
	entries := []entry{{subject, []string{"latest"}}}
	for _, name := range numbered("signature-", count) {
		body := annotatedIndex(name, `,"artifactType":"application/vnd.example.signature","subject":{`+describe(mediaIndex, subject)+"}")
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

func annotatedIndex(note, more string) []byte {
	return indexOf("", fmt.Sprintf(`,"annotations":{"note":%q}%s`, note, more))
}

// Read returns an operation that fetches all pages of the list. Its latency excludes the verification of the names.
func (l *List) Read(c *Client) Operation {
	return func(ctx context.Context) (done Done, _ error) {
		d, began := c.nextEndpoint(), time.Now()
		var pages [][]byte
		for path := l.path; path != "" && len(pages) <= len(l.names); {
			page, header, err := d.get(ctx, path)
			if statusErr, ok := errors.AsType[*statusError](err); ok && l.optional && statusErr.status == http.StatusNotFound {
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
		return fmt.Errorf("GET %s: the %d listed names differ from the %d expected names", l.path, len(names), len(l.names))
	}
	return nil
}

// Push loads the list into a registry, which must support setting several tags in one PUT.
func (l *List) Push(ctx context.Context, c *Client) error {
	var repos []string
	var entries []entry
	for repo, repoEntries := range l.repos {
		repos, entries = append(repos, slices.Repeat([]string{repo}, len(repoEntries))...), append(entries, repoEntries...)
	}
	return runTimes(ctx, len(entries), func(ctx context.Context, i int) error {
		reference := digestOf(entries[i].body)
		if tags := entries[i].tags; len(tags) > 0 {
			reference += "?tag=" + strings.Join(tags, "&tag=")
		}
		return c.nextEndpoint().putManifest(ctx, repos[i], reference, mediaIndex, entries[i].body)
	})
}

// WriteDistribution writes the part of distribution's storage tree that listing reads: a directory for each repository
// and tag.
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
