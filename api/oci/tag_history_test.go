package oci

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// events returns one page of tag history as "EVENT DIGEST" strings, and the link to the next page.
func (r *rig) events(path string) (events []string, next string) {
	r.t.Helper()
	var index ocispec.Index
	p := r.want(r.do("GET", path, nil), 200)
	r.must(json.Unmarshal(p.body, &index))
	if index.SchemaVersion != 2 || index.MediaType != typeIndex || p.Header.Get("Content-Type") != typeIndex || index.Manifests == nil {
		r.t.Fatalf("no index: %s", p.body)
	}
	for _, m := range index.Manifests {
		if _, err := time.Parse(time.RFC3339, m.Annotations["org.opencontainers.distribution.tag.timestamp"]); err != nil || m.Size == 0 || m.MediaType == "" {
			r.t.Fatalf("no descriptor with a time: %+v", m)
		}
		events = append(events, m.Annotations["org.opencontainers.distribution.tag.event"]+" "+m.Digest.String())
	}
	return events, strings.TrimSuffix(strings.TrimPrefix(p.Header.Get("Link"), "<"), `>; rel="next"`)
}

// wantEvents checks the events on all pages of a tag history.
func (r *rig) wantEvents(path string, want ...string) {
	r.t.Helper()
	got, next := r.events(path)
	for next != "" && len(got) <= len(want) {
		var page []string
		if page, next = r.events(next); len(page) == 0 {
			r.t.Fatalf("%s: a link leads to an empty page", path)
		}
		got = append(got, page...)
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("%s:\n got %q\nwant %q", path, got, want)
	}
}

func TestHistoryHasEachEventOfATagNewestFirst(t *testing.T) {
	const repo, path = "a/tag-history", "/v2/a/tag-history/_oci/tag-history/manifests"
	r := newRig(t, nil)
	tick := func() string {
		r.advance(time.Minute)
		return time.Unix(0, r.clock.Load()).In(time.FixedZone("", 3600)).Format(time.RFC3339Nano)
	}
	first, entry := tick(), r.putManifest(repo, "manifests", r.index())
	tick()
	two := r.putManifest(repo, "manifests", r.image(repo, nil))
	r.want(r.do("DELETE", "/v2/"+repo+"/manifests/"+two, nil), 202)
	all := []string{"created " + entry, "deleted " + two, "created " + two, "created " + entry}
	r.wantEvents(path, all[1:]...)
	last := tick()
	r.putManifest(repo, "manifests", r.index())
	r.putManifest(repo, "manifests", r.index()) // changes nothing
	for query, want := range map[string][]string{
		"": all, "n=1": all, "n=2": all, "n=4": all, "n=0": nil, "n=1&digest=" + two: all[1:3], "digest=" + sha(nil): nil,
		"before=" + strings.Replace(last, "T", "%20", 1): all[1:],
		"before=" + last: all[1:], "since=" + first: all[:3], "n=1&since=" + first + "&before=" + last: all[1:3],
	} {
		r.wantEvents(path+"?"+query, want...)
	}
	for _, bad := range []string{"?n=-1", "?before=today", "?since=", "?digest=x", "?last=7", "?last=7-zz", ":x"} {
		r.want(r.do("GET", path+bad, nil), 400)
	}
	r.want(r.do("DELETE", path, nil), 405)
	r.wantEvents(path + "-never")
}

func TestHistoryPagesAreStableWithEqualTimestamps(t *testing.T) {
	r := newRig(t, nil)
	images, all := [][]byte{r.index(), r.image("a", nil)}, []string{}
	for i := range historyBatch + 20 {
		all = slices.Insert(all, 0, "created "+r.putManifest("a", "v", images[i%2]))
	}
	_, next := r.events("/v2/a/_oci/tag-history/v?n=7")
	r.putManifest("a", "v", images[0])
	r.wantEvents(next, all[7:]...)
}

func TestHistoryExcludesDeletedRepository(t *testing.T) {
	r := newRig(t, nil).withTrash()
	r.putManifest("a", "v", r.image("a", nil))
	r.dropRepository("a")
	r.wantEvents("/v2/a/_oci/tag-history/v")
	r.wantEvents("/v2/a/_oci/tag-history/v", "created "+r.putManifest("a", "v", r.index()))
}

func TestHistoryHidesUsersFromAnonymous(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Access = staleAccess{} })
	r.allow("user:ann", "user:ben")
	r.want(r.do("PUT", "/v2/public/a/manifests/v", bytes.NewReader(r.index()), "Content-Type", typeIndex, "As", "user:ann"), 201)
	for who, named := range map[string]bool{"user:ben": true, "anonymous": false, "": false} {
		body := string(r.want(r.do("GET", "/v2/public/a/_oci/tag-history/v", nil, "As", who), 200).body)
		if strings.Contains(body, "user:ann") != named || !strings.Contains(body, "created") {
			t.Errorf("%q got %s", who, body)
		}
	}
}
