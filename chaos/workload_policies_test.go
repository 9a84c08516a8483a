package chaos

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

const (
	// policyHistory is the repository name under which the history records the operations for check.CheckPolicies.
	policyHistory = "policies"

	grantedRepo   = "granted/app"
	protectedRepo = "protected/app"
	retainedRepo  = "retained/app"
	mirroredRepo  = "mirrored/app"
	tagQuotaRepo  = "few-tags/app"
	byteQuotaRepo = "few-bytes/app"

	quotaImages    = 2
	policyLayer    = 1000 // the size of a layer in bytes
	policyInterval = time.Second
	// protectedTagTime is how long clients compete for one protected tag.
	protectedTagTime = 4 * time.Second
)

// retentionRules select the tags dev.* and tmp.*. A keep rule overrides them for tmp-kept.*, and tag protection for
// tmp-protected.*.
const retentionRules = `schedule: "@every 2s"
approve_above: 100%
rules:
  - {name: builds, repositories: retained/**, tags: dev.*, keep: {newest: 3}, delete: now}
  - {name: temporary, repositories: retained/**, tags: tmp*, delete: now}
  - {name: kept, repositories: retained/**, tags: tmp-kept.*, keep: always}
`

var (
	policies = check.Policies{Offline: time.Hour, QuotaImages: quotaImages, Retention: map[string]int{"dev": 3, "tmp": 0}}
	// policyAnchor protects the empty config of each repository from garbage collection.
	policyAnchor = smallManifest("anchor", 0)
)

// policyLog keeps the operations of policyHistory for the whole run. It is safe for concurrent use.
type policyLog struct {
	layered sync.Map // the check.Held of each image with a layer that may exist

	mu  sync.Mutex // guards ops
	ops []check.Operation
}

// record adds an operation to the history.
func (c *workload) record(o check.Operation) {
	c.history.Add(o)
	if o.Repo == policyHistory {
		c.policies.mu.Lock()
		defer c.policies.mu.Unlock()
		c.policies.ops = append(c.policies.ops, o)
	}
}

// findings checks the operations so far.
func (l *policyLog) findings() []check.Finding {
	l.mu.Lock()
	ops := l.ops
	l.mu.Unlock()
	return check.CheckPolicies(ops, policies)
}

// configurePolicies creates the project, quotas, retention rules and mirror, and prepares their repositories.
func (r *chaosRun) configurePolicies(v *workloadClient) {
	r.t.Helper()
	n := r.testbed.cluster.Nodes[0]
	n.MustCLI("project", "create", "granted")
	n.MustCLI("quota", "update", "few-tags", "--tags", fmt.Sprint(quotaImages))
	n.MustCLI("quota", "update", "few-bytes", "--bytes", fmt.Sprint(quotaImages*policyLayer+policyLayer/2), "--unreferenced", "1GiB")
	n.SetRetention(retentionRules)
	r.startMirror()
	r.testbed.cluster.WaitConverged()
	state, err := readState(n)
	harness.Must(r.t, err)
	r.configured = state.Applied
	client := r.testbed.registryClient(n.Addr, false)
	for _, repo := range []string{grantedRepo, protectedRepo, retainedRepo, mirroredRepo, tagQuotaRepo, byteQuotaRepo} {
		if !r.poll(harness.SettleTimeout, func(ctx context.Context) bool {
			return v.pushBlob(ctx, repo, harness.EmptyConfig) && v.put(ctx, repo, policyAnchor)
		}) {
			r.t.Fatalf("the first push to %s does not succeed", repo)
		}
	}
	harness.Must(r.t, retry(r.ctx, func() error {
		return client.PutManifest(r.ctx, grantedRepo, "latest", harness.MediaManifest, policyAnchor)
	}))
}

func getManifest(repo, reference string) request {
	return request{method: http.MethodGet, path: "/v2/" + repo + "/manifests/" + reference, header: acceptManifests.Clone()}
}

func putManifest(repo, reference string, body []byte) request {
	return request{method: http.MethodPut, path: "/v2/" + repo + "/manifests/" + reference,
		header: contentType(harness.MediaManifest), body: body}
}

func deleteManifest(repo, reference string) request {
	return request{method: http.MethodDelete, path: "/v2/" + repo + "/manifests/" + reference}
}

// doPolicy sends a request of policyHistory, which must get one of the statuses or a retryable error.
func (v *workloadClient) doPolicy(ctx context.Context, o check.Operation, r request, statuses ...int) check.Operation {
	o.Repo = policyHistory
	if r.body != nil {
		o.Input = harness.DigestOf(r.body)
	}
	_, o = v.do(ctx, o, r)
	v.checkStatus(o, statuses...)
	return o
}

func (v *workloadClient) listTags(ctx context.Context, kind check.Kind, repo string) check.Operation {
	tags := func(a harness.Response) string { return strings.Join(namesIn(a.Body, "tags"), " ") }
	return v.doPolicy(ctx, check.Operation{Class: check.List, Kind: kind, Key: repo},
		request{method: http.MethodGet, path: "/v2/" + repo + "/tags/list", output: tags}, http.StatusOK)
}

// layeredImage returns the manifest and the layer of an image that is unique to the tag, and registers it for deletion at the
// end of the run.
func (c *workload) layeredImage(repo, tag string) (body, layer []byte) {
	layer = harness.RandomBytes(repo+tag, policyLayer)
	body = harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/layered",
		Config: new(harness.Describe(harness.MediaEmpty, harness.EmptyConfig)),
		Layers: []harness.Descriptor{harness.Describe(harness.MediaLayer, layer)}}.Encode()
	c.policies.layered.Store(check.Held{Repo: repo, Digest: harness.DigestOf(body)}, true)
	return body, layer
}

// deleteIfPresent deletes a tag or manifest, and reports whether it is certainly gone.
func (v *workloadClient) deleteIfPresent(ctx context.Context, repo, reference string) bool {
	o := v.doPolicy(ctx, check.Operation{Class: check.Delete, Kind: "delete", Key: repo + ":" + reference},
		deleteManifest(repo, reference), http.StatusAccepted, http.StatusNotFound)
	return o.Status == http.StatusAccepted || o.Status == http.StatusNotFound
}

// awaitTurn waits for the next multiple of policyInterval, so that competing clients send their requests at the same time.
// It reports whether the run continues.
func (v *workloadClient) awaitTurn(ctx context.Context) bool {
	harness.Sleep(ctx, policyInterval-v.workload.history.Now()%policyInterval)
	return ctx.Err() == nil
}

// protectedTags returns the number of protected tags that may exist by now.
func (c *workload) protectedTags() int { return 1 + int(c.history.Now()/protectedTagTime) }

// runProtectedTags competes for new protected tags, and tries to move and delete existing ones (I17).
func (v *workloadClient) runProtectedTags(ctx context.Context) {
	for i := 0; v.awaitTurn(ctx); i++ {
		count := v.workload.protectedTags()
		for _, number := range []int{count - 1, v.rng.IntN(count)} {
			tag := fmt.Sprint("v", number)
			v.doPolicy(ctx, check.Operation{Class: check.WriteTag, Kind: check.ProtectedPut, Key: tag},
				putManifest(protectedRepo, tag, smallManifest(fmt.Sprint(tag, " by ", v.id), i)), http.StatusCreated, http.StatusForbidden)
			digest := v.getProtectedTag(ctx, tag).Output
			if digest != "" {
				v.doPolicy(ctx, check.Operation{Class: check.Delete, Kind: check.ProtectedDelete, Key: tag},
					deleteManifest(protectedRepo, []string{tag, digest}[v.rng.IntN(2)]), http.StatusAccepted, http.StatusForbidden)
			}
		}
	}
}

func (v *workloadClient) getProtectedTag(ctx context.Context, tag string) check.Operation {
	r := getManifest(protectedRepo, tag)
	r.output = v.manifestOutput(protectedRepo+":"+tag, "", false)
	return v.doPolicy(ctx, check.Operation{Class: check.PullByTag, Kind: check.ProtectedGet, Key: tag},
		r, http.StatusOK, http.StatusNotFound)
}

// runQuota competes for the last free place in a project's quota (I18).
func (v *workloadClient) runQuota(ctx context.Context, repo string) {
	for ctx.Err() == nil {
		tag := fmt.Sprint("t", v.rng.IntN(4*quotaImages))
		body, layer := v.workload.layeredImage(repo, tag)
		uploaded := v.pushBlob(ctx, repo, layer, http.StatusForbidden)
		if v.awaitTurn(ctx) && uploaded {
			v.doPolicy(ctx, check.Operation{Class: check.WriteTag, Kind: check.QuotaPut, Key: repo}, putManifest(repo, tag, body),
				http.StatusCreated, http.StatusForbidden, http.StatusNotFound) // 404: a fault outlasted the layer's grace period
		}
		tags := strings.Fields(v.listTags(ctx, check.QuotaList, repo).Output)
		if len(tags) >= quotaImages && v.rng.IntN(2) == 0 {
			body, _ = v.workload.layeredImage(repo, tags[0])
			v.deleteIfPresent(ctx, repo, harness.DigestOf(body))
		}
	}
}

// runRetainedTags pushes tags that retention must keep or may delete, and lists them (I19).
func (v *workloadClient) runRetainedTags(ctx context.Context) {
	for i := 0; v.awaitTurn(ctx); i++ {
		kept := fmt.Sprint([]string{"main.", "tmp-kept.", "tmp-protected."}[i%3], i%30) // reused, so that the list stays short
		for _, tag := range []string{fmt.Sprint([]string{"tmp.", "dev."}[i%2], i), kept} {
			v.doPolicy(ctx, check.Operation{Class: check.WriteTag, Kind: check.RetainedPut, Key: tag},
				putManifest(retainedRepo, tag, smallManifest(tag, 0)), http.StatusCreated)
		}
		v.listTags(ctx, check.RetainedList, retainedRepo)
	}
}

// requestRetention runs retention as an operator would. That also resumes the schedule, which pauses after a clock jump.
func (r *chaosRun) requestRetention() {
	for i := 0; r.ctx.Err() == nil; i++ {
		harness.Sleep(r.ctx, 20*time.Second)
		endpoints := r.testbed.endpoints()
		ctx, cancel := context.WithTimeout(r.ctx, 30*time.Second)
		cmd := exec.CommandContext(ctx, r.gc.binary, "retention", "run", "--yes", "--config", endpoints[i%len(endpoints)].config)
		out, err := cmd.CombinedOutput()
		cancel()
		if err != nil && r.ctx.Err() == nil {
			r.t.Logf("a requested retention run failed, as it may during a fault: %v: %.200s", err, out)
		}
	}
}

// finishPolicies reads the final state for I17, I19 and I20. It then deletes the images that checkBucket does not expect.
func (r *chaosRun) finishPolicies(ctx context.Context, v *workloadClient) {
	for number := range r.workload.protectedTags() {
		v.retryUntilCertain(ctx, func() bool { return v.getProtectedTag(ctx, fmt.Sprint("v", number)).Outcome == check.Done })
	}
	v.retryUntilCertain(ctx, func() bool { return v.listTags(ctx, check.RetainedList, retainedRepo).Outcome == check.Done })
	r.compareMirror(ctx)
	for key := range r.workload.policies.layered.Range {
		image := key.(check.Held)
		v.retryUntilCertain(ctx, func() bool { return v.deleteIfPresent(ctx, image.Repo, image.Digest) })
	}
}
