package producttest

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
)

const (
	clientsAgree       model.Invariant = "a denied image is also denied to a runtime with a local copy, and under its self tag"
	denialsAreWarnedOf model.Invariant = "a command that stops a pull warns of the denial"
	lastCopyIsKept     model.Invariant = "a cache that keeps removed tags keeps a deleted image and its referrers"
)

func selfTag(image string) string { return strings.Replace(digestOf(image), ":", "-", 1) }

// compareClients repeats the reader's pulls in other forms. It needs a policy for all tags, and no revoked index.
func (c claimCall) compareClients(ctx context.Context) error {
	runtime := http.Header{"Accept": {manifestType, indexType}, "User-Agent": {"containerd/1.6.20"}}
	pulls := c.readerPulls(ctx)
	for _, t := range pulls.targets() {
		platforms := model.Images[pulls[t]].Children
		isServed := func(image string) bool { return pulls.succeeded(pullTarget{repo: t.repo, image: image}) }
		runs := pulls.succeeded(t) && (len(platforms) == 0 || slices.ContainsFunc(platforms, isServed))
		reader := c.as(model.Reader, c.Site, t.repo)
		_, err := reader.request(ctx, http.MethodHead, "/manifests/"+cmp.Or(t.tag, digestOf(t.image)), runtime, nil)
		c.check(clientsAgree, runs == (err == nil), "a new host can run %s: %t, but a HEAD has the error %v", t, runs, err)
		if t.image != "" && !runs {
			_, err := reader.readManifest(ctx, http.MethodGet, selfTag(t.image))
			c.check(clientsAgree, err != nil, "the self tag of %s is served", t)
		}
	}
	return nil
}

func (c claimCall) rollBack(ctx context.Context) error {
	return c.checkDenialWarning(ctx, "tag restore --overwrite "+c.Repo+":"+c.Tag)
}

func (c claimCall) deleteSignature(ctx context.Context) error {
	return c.checkDenialWarning(ctx, "tag delete "+c.Repo+":"+cosignTag(c.Image))
}

// checkDenialWarning runs a command that changes content, and compares its preview with the reader's pulls.
func (c claimCall) checkDenialWarning(ctx context.Context, command string) error {
	before := c.readerPulls(ctx)
	preview, err := c.command(ctx, command+" --dry-run")
	if err != nil {
		return err
	}
	if _, err := c.command(ctx, command+" --yes"); err != nil {
		return err
	}
	awaitJobs()
	for _, t := range c.readerPulls(ctx).denied() {
		if before.succeeded(t) {
			c.check(denialsAreWarnedOf, strings.Contains(strings.ToLower(preview), "denied after"), "%s is denied after %q", t, preview)
		}
	}
	return nil
}

// evict waits until a cache has evicted a denied Image with its tag history, and pulls the digest again.
func (c claimCall) evict(ctx context.Context) error {
	pull := func() error {
		_, err := c.as(model.Reader, c.Site, c.Repo).readManifest(ctx, http.MethodGet, digestOf(c.Image))
		return err
	}
	if outcomeOf(pull()) != model.Refused {
		return errors.New("the image is not denied")
	}
	evicted, err := poll(func() (bool, error) { return len(c.list(ctx, "inventory")) == 0, nil })
	if !evicted {
		return cmp.Or(err, errors.New("the image was not evicted"))
	}
	c.check(denialsRemain, pull() != nil, "the image is served after its eviction")
	return nil
}

// deleteUpstream caches Image by Tag or else by digest, erases the upstream's repository, and waits for an eviction after N seconds.
func (c claimCall) deleteUpstream(ctx context.Context) error {
	reference := cmp.Or(c.Tag, digestOf(c.Image))
	if _, err := c.pullImage(ctx, reference); err != nil {
		return err
	}
	before := c.list(ctx, "referrers")
	awaitJobs()
	if _, err := c.as(model.Operator, 1, "").command(ctx, "repo delete --permanent --yes "+model.UpstreamRepo); err != nil {
		return err
	}
	time.Sleep(pullReportTime + 2*c.Duration())
	_, err := c.pullImage(ctx, reference)
	c.check(lastCopyIsKept, err == nil, "pull: %v", err)
	lost := missingFrom(c.list(ctx, "referrers"), before)
	c.check(lastCopyIsKept, len(lost) == 0, "the referrers lack %q", lost)
	return nil
}
