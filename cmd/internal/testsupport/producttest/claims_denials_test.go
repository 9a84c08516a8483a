package producttest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	denialsAreListed model.Invariant = "every list of violations has each denied tag and untagged image"
	denialsRemain    model.Invariant = "a denied pull stays denied until its reason ends"
	scannersKeepPull model.Invariant = "a change of the scanners stops no pull"
)

// denied returns the targets whose pulls were denied.
func (p pullResults) denied() []pullTarget {
	return slices.DeleteFunc(p.targets(), func(t pullTarget) bool { return p[t] != string(model.Refused) })
}

// isInIndex reports whether an index of the repository contains the image.
func (p pullResults) isInIndex(image pullTarget) bool {
	return slices.ContainsFunc(p.targets(), func(t pullTarget) bool {
		return t.repo == image.repo && slices.Contains(model.Images[t.image].Children, image.image)
	})
}

// listViolations compares the lists of the CLI and of the console with the reader's pulls.
func (c claimCall) listViolations(ctx context.Context) error {
	pulls, content := c.readerPulls(ctx), c.pullAll(ctx, model.Operator, c.storedRepos(ctx)...)
	listed, violations := c.failingVerdicts(ctx), c.violations(ctx)
	for _, t := range pulls.denied() {
		if t.tag == "" && (content.isTagged(t.repo, t.image) || content.isInIndex(t)) {
			continue
		}
		isTarget := func(v *adminv1.TagVerdict) bool {
			return v.GetRepository() == t.repo && v.GetTag() == t.tag && v.GetDigest() == digestOf(content[t])
		}
		c.check(denialsAreListed, slices.ContainsFunc(listed, isTarget), "ListVerdicts omits %s", t)
		c.check(denialsAreListed, slices.ContainsFunc(violations, isTarget), "ListViolations omits %s", t)
	}
	return nil
}

// failingVerdicts returns all pages of the CLI's list.
func (c claimCall) failingVerdicts(ctx context.Context) (all []*adminv1.TagVerdict) {
	req := &adminv1.ListVerdictsRequest{Repositories: "**", Failing: true, Untagged: true}
	for {
		page, err := c.verdicts().ListVerdicts(ctx, req)
		c.checkRead(err)
		all = slices.Concat(all, page.GetTags(), page.GetUntagged())
		req.PageToken = page.GetNextPageToken()
		if req.GetPageToken() == "" {
			return all
		}
	}
}

// violations returns all pages of the console's list.
func (c claimCall) violations(ctx context.Context) (all []*adminv1.TagVerdict) {
	security := site.API(c.client, adminv1connect.NewSecurityServiceClient)
	req := &adminv1.ListViolationsRequest{Repositories: "**"}
	for {
		page, err := security.ListViolations(ctx, req)
		c.checkRead(err)
		all = append(all, page.GetTags()...)
		req.PageToken = page.GetNextPageToken()
		if req.GetPageToken() == "" {
			return all
		}
	}
}

// checkStillDenied repeats the reader's pulls, and returns their results.
func (c claimCall) checkStillDenied(ctx context.Context, before pullResults, event string) pullResults {
	awaitJobs()
	after := c.readerPulls(ctx)
	for _, t := range before.denied() {
		c.check(denialsRemain, !after.succeeded(t), "%s after %s", before.describeChange(t, after), event)
	}
	return after
}

// deleteAndRestore deletes and restores Repo. With the mode reuse, a push creates the repository again in between.
func (c claimCall) deleteAndRestore(ctx context.Context) error {
	before, content := c.readerPulls(ctx), c.pullAll(ctx, model.Operator, c.Repo)
	if _, err := c.command(ctx, "repo delete --yes "+c.Repo); err != nil {
		return err
	}
	awaitJobs()
	if c.Mode == "reuse" {
		if err := c.pushArtifact(ctx, "", artifactOf("unrelated")); err != nil {
			return err
		}
	}
	_, err := c.command(ctx, "repo restore --yes "+c.Repo)
	if c.Mode == "reuse" && err != nil && c.hasTagRule(ctx) {
		// As in a push, an image whose tag is denied stays without it. A rule for that tag then applies only if the image is revoked.
		restored := c.pullAll(ctx, model.Operator, c.Repo)
		maps.DeleteFunc(before, func(t pullTarget, _ string) bool {
			lostTags := content.isTagged(t.repo, t.image) && !restored.isTagged(t.repo, t.image)
			return t.tag == "" && lostTags && !c.mayBeRevoked(ctx, t.image)
		})
	}
	c.checkStillDenied(ctx, before, "the restore") // A failed command may have restored some images.
	return err
}

// hasTagRule reports whether the registry or the project of Repo has a rule that denies only pulls of some tags.
func (c claimCall) hasTagRule(ctx context.Context) bool {
	registry, err := c.asOperator().verdicts().GetVerdictPolicy(ctx, &adminv1.GetVerdictPolicyRequest{})
	c.checkRead(err)
	name, _, _ := strings.Cut(c.Repo, "/")
	policies := site.API(c.site.Operator(), adminv1connect.NewProjectPolicyServiceClient)
	project, err := policies.GetProjectPolicy(ctx, &adminv1.GetProjectPolicyRequest{Project: name})
	c.checkRead(err)
	for _, p := range []*metav1.VerdictPolicy{registry.GetPolicy(), project.GetPolicy()} {
		for _, r := range p.GetRequirements() {
			if r.GetRefusePulls() && len(r.GetTags()) > 0 {
				return true
			}
		}
		for _, g := range p.GetGates() {
			if g.GetRefusePulls() && len(g.GetTags()) > 0 {
				return true
			}
		}
	}
	return false
}

// mayBeRevoked reports whether any repository has a revocation of the image or of an index that can contain it.
func (c claimCall) mayBeRevoked(ctx context.Context, image string) bool {
	res, err := c.asOperator().verdicts().ListExceptions(ctx, &adminv1.ListExceptionsRequest{})
	c.checkRead(err)
	return slices.ContainsFunc(res.GetRevocations(), func(r *adminv1.Revocation) bool {
		return r.GetWhat() == "image" && includesImage(nameOf(r.GetId()), image)
	})
}

// changeScanners restarts the site with other scanners, and then with the original one. A new scanner never reports.
func (c claimCall) changeScanners(ctx context.Context) error {
	original := fmt.Sprintf("{name: %s, url: %q}", site.ScannerName, c.world.Scanner.URL)
	added := fmt.Sprintf("{name: added, url: %q}", c.world.Scanner.URL+"/missing")
	lists := map[string]string{"add": original + "," + added, "replace": added, "remove": ""}
	before := c.readerPulls(ctx)
	for _, list := range []string{lists[c.Mode], original} {
		c.site.Set("scan.scanners", "["+list+"]")
		c.checkRead(c.site.Restart(ctx))
		lost := before.lostIn(c.checkStillDenied(ctx, before, "a start with ["+list+"]"))
		c.check(scannersKeepPull, len(lost) == 0, "%q", lost)
	}
	return nil
}

// attachVEX attaches three statements to Image: a suppression for a product that differs in Mode, a suppression for the image, and
// its withdrawal. Only the second may allow a pull.
func (c claimCall) attachVEX(ctx context.Context) error {
	others := map[string]string{"name": "pkg:oci/other", "version": "pkg:docker/" + c.Repo + "@v9", "digest": "pkg:oci/app@" + digestOf("a")}
	own, target := "pkg:oci/app@"+digestOf(c.Image), pullTarget{repo: c.Repo, image: c.Image}
	before := c.readerPulls(ctx)
	if before[target] != string(model.Refused) {
		return fmt.Errorf("%s is not denied", target)
	}
	if err := c.pushStatement(ctx, others[c.Mode], "fixed"); err != nil {
		return err
	}
	c.checkStillDenied(ctx, before, "a statement about another product")
	if err := c.pushStatement(ctx, own, "fixed"); err != nil {
		return err
	}
	if c.readerPulls(ctx).succeeded(target) {
		c.cover("suppressed vulnerability")
	}
	if err := c.pushStatement(ctx, own, "affected"); err != nil {
		return err
	}
	c.checkStillDenied(ctx, before, "the withdrawal")
	return nil
}

// pushStatement attaches an OpenVEX document (https://github.com/openvex/spec) to Image, and waits for its evaluation.
func (c claimCall) pushStatement(ctx context.Context, product, status string) error {
	const documentFormat = `{"@context":"https://openvex.dev/ns/v0.2.0","timestamp":%q,
		"statements":[{"vulnerability":{"name":"CVE-2026-0001"},"products":[{"@id":%q}],"status":%q}]}`
	const manifestFormat = `{"schemaVersion":2,"mediaType":%q,"artifactType":"application/vnd.openvex+json",
		"config":{"mediaType":"application/vnd.oci.empty.v1+json","digest":%q,"size":2},
		"layers":[{"mediaType":"application/vnd.openvex+json","digest":%q,"size":%d}],
		"subject":{"mediaType":%q,"digest":%q,"size":%d}}`
	config, subject := []byte("{}"), artifactOf(c.Image)
	document := fmt.Appendf(nil, documentFormat, time.Now().Format(time.RFC3339), product, status)
	body := fmt.Appendf(nil, manifestFormat, manifestType, blobDigest(config), blobDigest(document), len(document),
		subject.mediaType, digestOf(c.Image), len(subject.body))
	defer awaitJobs()
	return c.pushArtifact(ctx, "", &artifact{mediaType: manifestType, body: body, blobs: [][]byte{config, document}})
}
