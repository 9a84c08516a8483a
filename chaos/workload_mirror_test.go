package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/check"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// mirrorTimeout limits the time in which the mirror catches up. It retries a failed tag at least every five minutes.
const mirrorTimeout = 6 * time.Minute

// startMirror starts a second registry, which is not subject to faults, and replicates mirroredRepo to it.
func (r *chaosRun) startMirror() {
	r.t.Helper()
	s, dir := r.testbed.security, filepath.Join(r.testbed.dir, "mirror")
	harness.Must(r.t, os.Mkdir(dir, 0o755))
	target := harness.NewCluster(r.t, harness.NewDirectory(r.t), harness.Options{InitialNodes: 1, NoBalancer: true, TLS: true,
		Certificate: s.certificate, ExtraYAML: s.yaml, Env: []string{"GOMAXPROCS=1"}, LogDir: dir, DataDir: dir})
	r.workload.mirror = r.testbed.registryClient(target.Nodes[0].Addr, true)
	password := filepath.Join(dir, "password")
	harness.ReplaceFile(r.t, password, pushUser.Password)
	n := r.testbed.cluster.Nodes[0]
	n.MustCLI("remote", "create", "mirrored/target", r.workload.mirror.BaseURL, "--user", pushUser.Name, "--password-file", password,
		"--ca-file", filepath.Join(s.ca.Dir, "ca.crt"))
	n.MustCLI("mirror", "create", "mirrored/copy", "mirrored/**", "mirrored/target:", "--delete", "--overwrite", "always")
}

// runMirroredTags changes each tag three times and then leaves it alone, so that a lost event still shows at the end (I20).
func (v *workloadClient) runMirroredTags(ctx context.Context) {
	for i := 0; v.awaitTurn(ctx); i++ {
		tag := fmt.Sprint("t", i/3)
		body, push := smallManifest("mirrored", i), true
		switch v.rng.IntN(6) {
		case 0:
			push = false
			v.deleteIfPresent(ctx, mirroredRepo, tag)
		case 1:
			var layer []byte
			body, layer = v.workload.layeredImage(mirroredRepo, tag)
			push = v.pushBlob(ctx, mirroredRepo, layer)
		}
		if push {
			v.doPolicy(ctx, check.Operation{Class: check.WriteTag, Kind: check.MirroredPut, Key: mirroredRepo + ":" + tag},
				putManifest(mirroredRepo, tag, body), http.StatusCreated, http.StatusNotFound) // 404: as in runQuota
		}
		recent := fmt.Sprint("t", max(0, i-2)/3)
		digest, err := v.workload.mirror.Resolve(ctx, mirroredRepo, recent)
		if err == nil {
			v.workload.pullFromMirror(ctx, check.Operation{Kind: check.MirrorGet, Key: mirroredRepo + ":" + recent, Output: digest})
		}
	}
}

// pullFromMirror pulls the image o.Output, if any, from the mirror's target, and records the operation.
func (c *workload) pullFromMirror(ctx context.Context, o check.Operation) {
	o.Node, o.Class, o.Repo, o.Outcome, o.Call = "mirror", sentinelClass, policyHistory, check.Done, c.history.Now()
	if o.Output != "" {
		repo, _, _ := strings.Cut(o.Key, ":")
		_, err := c.mirror.PullImage(context.WithoutCancel(ctx), repo, o.Output)
		if err != nil {
			o.Error = err.Error()
		}
	}
	o.Return = c.history.Now()
	c.record(o)
}

// compareMirror waits until the mirror has caught up by itself, and records each tag of either side.
func (r *chaosRun) compareMirror(ctx context.Context) {
	client := r.testbed.registryClient(r.testbed.cluster.BalancerAddr, true)
	defer client.HTTP.CloseIdleConnections()
	var source, target map[string]string
	var sourceErr, targetErr error
	began := time.Now()
	r.poll(mirrorTimeout, func(wait context.Context) bool {
		source, sourceErr = readTags(ctx, client, mirroredRepo)
		target, targetErr = readTags(ctx, r.workload.mirror, "")
		equal := sourceErr == nil && targetErr == nil && maps.Equal(source, target)
		if !equal {
			harness.Sleep(wait, time.Second+time.Since(began)/10)
		}
		return equal
	})
	harness.Must(r.t, errors.Join(sourceErr, targetErr))
	r.t.Logf("the mirror's target has %d tags and its source %d, after %v", len(target), len(source), time.Since(began).Round(time.Second))
	either := maps.Clone(source)
	maps.Copy(either, target)
	for key := range either {
		r.workload.pullFromMirror(ctx, check.Operation{Kind: check.MirrorCompare, Key: key, Input: source[key], Output: target[key]})
	}
}

// readTags returns the digest of each REPOSITORY:TAG of one repository, or of the whole registry if only is empty.
func readTags(ctx context.Context, client *harness.Client, only string) (map[string]string, error) {
	repos := []string{only}
	if only == "" {
		catalog, err := client.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/_catalog", nil, nil)
		if err != nil {
			return nil, err
		}
		repos = namesIn(catalog.Body, "repositories")
	}
	digests := map[string]string{}
	for _, repo := range repos {
		for last, more := "", true; more; {
			page, err := client.Expect(ctx, http.StatusOK, http.MethodGet, "/v2/"+repo+"/tags/list?n=100&last="+last, nil, nil)
			if err != nil {
				return nil, err
			}
			more = page.Header.Get("Link") != ""
			for _, last = range namesIn(page.Body, "tags") {
				digests[repo+":"+last], err = client.Resolve(ctx, repo, last)
				if err != nil {
					return nil, err
				}
			}
		}
	}
	return digests, nil
}
