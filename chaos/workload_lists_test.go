package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// namesIn returns a list of strings from a JSON object.
func namesIn(body []byte, field string) (names []string) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(body, &fields) == nil {
		_ = json.Unmarshal(fields[field], &names) // null or missing means no names
	}
	return names
}

// runReferrers attaches artifacts to a subject in a repository of its own, and deletes them. After each acknowledgment, the
// referrers list and the catalog must reflect it.
func (v *workloadClient) runReferrers(ctx context.Context) {
	repo := fmt.Sprintf("referrers/g%d", v.id)
	subject := smallManifest("subject of "+repo, 0)
	put := func(body []byte) bool {
		_, o := v.do(ctx, check.Operation{Class: check.PutManifest, Kind: "referrer-put", Repo: "referrers", Key: repo, Input: harness.DigestOf(body)},
			request{method: http.MethodPut, path: "/v2/" + repo + "/manifests/" + harness.DigestOf(body), header: contentType(harness.MediaManifest), body: body})
		v.checkStatus(o, http.StatusCreated)
		return o.Status == http.StatusCreated
	}
	if !v.retryUntilCertain(ctx, func() bool { return v.pushBlob(ctx, repo, harness.EmptyConfig) && put(subject) }) {
		return
	}
	for i := 0; ctx.Err() == nil; i++ {
		described, config := harness.Describe(harness.MediaManifest, subject), harness.Describe(harness.MediaEmpty, harness.EmptyConfig)
		body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/referrer", Config: &config, Subject: &described,
			Annotations: map[string]string{"number": fmt.Sprint(i)}}.Encode()
		if !v.retryUntilCertain(ctx, func() bool { return put(body) }) {
			return
		}
		v.checkReferrers(ctx, repo, harness.DigestOf(subject), harness.DigestOf(body), true)
		v.checkCatalog(ctx, repo)
		if !v.retryUntilCertain(ctx, func() bool {
			_, o := v.do(ctx, check.Operation{Class: check.Delete, Kind: "referrer-delete", Repo: "referrers", Key: repo, Input: harness.DigestOf(body)},
				request{method: http.MethodDelete, path: "/v2/" + repo + "/manifests/" + harness.DigestOf(body)})
			v.checkStatus(o, http.StatusAccepted, http.StatusNotFound)
			return o.Status == http.StatusAccepted || o.Status == http.StatusNotFound
		}) {
			return
		}
		v.checkReferrers(ctx, repo, harness.DigestOf(subject), harness.DigestOf(body), false)
		pause(ctx, 200*time.Millisecond)
	}
}

// checkReferrers checks whether the referrers of a subject include the digest.
func (v *workloadClient) checkReferrers(ctx context.Context, repo, subject, digest string, there bool) {
	a, o := v.do(ctx, check.Operation{Class: check.List, Kind: check.ReferrerList, Repo: "referrers", Key: repo, Input: subject},
		request{method: http.MethodGet, path: "/v2/" + repo + "/referrers/" + subject})
	v.checkStatus(o, http.StatusOK)
	if o.Status != http.StatusOK || o.Outcome != check.Done || o.Stale {
		return
	}
	var index harness.Manifest
	if err := json.Unmarshal(a.Body, &index); err != nil {
		v.workload.violation("lists", "referrers of %s at %s: %v: %.200s", repo, o.Node, err, a.Body)
		return
	}
	if listed := slices.ContainsFunc(index.Manifests, func(d harness.Descriptor) bool { return d.Digest == digest }); listed != there {
		v.workload.violation("lists", "referrers in %s at %s: %s listed %v, acknowledged %v", repo, o.Node, digest, listed, there)
	}
}

// checkCatalog checks that the catalog lists an existing repository.
func (v *workloadClient) checkCatalog(ctx context.Context, repo string) {
	before := repo[:len(repo)-1]
	a, o := v.do(ctx, check.Operation{Class: check.List, Kind: check.RepoList, Repo: "referrers"},
		request{method: http.MethodGet, path: "/v2/_catalog?n=20&last=" + url.QueryEscape(before)})
	v.checkStatus(o, http.StatusOK)
	if o.Status == http.StatusOK && o.Outcome == check.Done && !o.Stale && !slices.Contains(namesIn(a.Body, "repositories"), repo) {
		v.workload.violation("lists", "catalog after %s at %s lacks %s, which holds a manifest: %.300s", before, o.Node, repo, a.Body)
	}
}
