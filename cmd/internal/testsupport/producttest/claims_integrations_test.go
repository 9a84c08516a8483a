package producttest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	exclusionHolds    model.Invariant = "an image with an excluded tag is neither replicated nor announced"
	receiverIsCurrent model.Invariant = "the last event of a tag has its current image"
	issueFollowsUse   model.Invariant = "an issue says that a vulnerability is gone exactly if no image in use has it"
)

// deliveryTime is long enough for an idle webhook, replication rule or Jira job to handle a change.
const deliveryTime = 10 * time.Second

// createHook creates a webhook for all repositories that is named after the operation.
func (c claimCall) createHook(ctx context.Context, flags string) error {
	_, err := c.command(ctx, fmt.Sprintf("webhook create %s %s/%[1]s %[3]s", c.Kind, c.world.Receiver.URL, flags))
	return err
}

// takeEvents returns the events of createHook, and deletes the webhook.
func (c claimCall) takeEvents(ctx context.Context) []site.Event {
	time.Sleep(deliveryTime)
	c.checkRead(c.sendAs(ctx, model.Operator, model.Op{Kind: "delete-webhook", Name: c.Kind}))
	return c.world.Receiver.Take(func(e site.Event) bool { return e.Hook == c.Kind })
}

// copyExcluded pushes Image like `cosign copy`, under a Tag that a replication rule and a webhook exclude.
func (c claimCall) copyExcluded(ctx context.Context) error {
	c.Name = "excluding"
	rule := &metav1.MirrorRule{Remote: c.Name, Repositories: c.Repo, RemoteRepositories: c.Repo, ExceptTags: []string{c.Tag}, Events: true}
	err := errors.Join(
		c.createReplication(ctx, replicationRoute{name: "labs/" + c.Name, login: model.Operator}, rule),
		c.createHook(ctx, "--except-tag "+c.Tag),
		c.addSelfTags(ctx),
		c.pushArtifact(ctx, c.Tag, artifactOf(c.Image)),
	)
	if err != nil {
		return err
	}
	events := c.takeEvents(ctx)
	c.check(exclusionHolds, len(events) == 0, "the webhook sent %v", events)
	copies := c.as(model.Operator, 1, "").pullAll(ctx, model.Operator, c.Repo)
	c.check(exclusionHolds, len(copies) == 0, "the target has %v", copies)
	return nil
}

// resendOutdated resends a dead-lettered push after its Tag has moved. With the mode rename, Repo is renamed in between.
func (c claimCall) resendOutdated(ctx context.Context) error {
	c.Name = c.Kind
	c.world.Receiver.Reject(func(e site.Event) bool { return e.Data.Digest == digestOf("a") })
	err := errors.Join(c.createHook(ctx, ""), c.pushArtifact(ctx, c.Tag, artifactOf("a")), c.pushArtifact(ctx, c.Tag, artifactOf("b")))
	deadLetters, waitErr := c.awaitDeadLetters(ctx, 1)
	c.world.Receiver.Reject(nil)
	if err := errors.Join(err, waitErr); err != nil || deadLetters != 1 {
		return errors.Join(errors.New("no event was dead-lettered"), err)
	}
	time.Sleep(deliveryTime)
	if c.Mode == "rename" {
		if _, err := c.command(ctx, "repo rename --yes "+c.Repo+" "+c.Repo+"-renamed"); err != nil {
			return err
		}
	}
	if _, err := c.webhooks().ResendEvents(ctx, &adminv1.ResendEventsRequest{Name: c.Name}); err != nil {
		return err
	}
	_, err = c.awaitDeadLetters(ctx, 0)
	events := c.takeEvents(ctx)
	c.check(receiverIsCurrent, len(events) > 0 && events[len(events)-1].Data.Digest == digestOf("b"), "the events are %v", events)
	return err
}

// importDeleted erases an Image that the old registry has too, and repeats the import. The old registry's clock is N seconds ahead.
func (c claimCall) importDeleted(ctx context.Context) error {
	importImage := func(tag, image string, pushed time.Time) error {
		c.checkRead(c.writeToOldStore(tag, artifactOf(image), pushed.Add(c.Duration())))
		c.checkRead(c.site.Start(ctx))
		_, err := c.command(ctx, "import in-place old")
		return err
	}
	c.checkRead(c.site.Stop())
	c.site.Set("stores", `[{name: old, filesystem: {rootdirectory: "$dir/old"}}]`)
	if err := errors.Join(importImage("first", "unrelated", time.Now()), c.pushArtifact(ctx, c.Tag, artifactOf(c.Image))); err != nil {
		return err
	}
	pushed := time.Now()
	awaitJobs()
	if _, err := c.command(ctx, "manifest delete --permanent --yes "+c.Repo+"@"+digestOf(c.Image)); err != nil {
		return err
	}
	err := importImage(c.Tag, c.Image, pushed) // The command may report a conflict.
	revived := c.pullAll(ctx, model.Operator, c.Repo)
	c.check(erasedIsGone, len(revived) == 0, "the import revived %v, error %v", revived, err)
	return nil
}

// writeToOldStore stores an image of Repo in the layout of distribution.
func (c claimCall) writeToOldStore(tag string, a *artifact, date time.Time) (err error) {
	write := func(name string, content []byte) {
		path := filepath.Join(c.site.Dir, "old/docker/registry/v2", name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600), os.Chtimes(path, date, date))
	}
	link := func(folder string, content []byte) {
		hex := strings.TrimPrefix(blobDigest(content), "sha256:")
		write(filepath.Join("blobs/sha256", hex[:2], hex, "data"), content)
		write(filepath.Join("repositories", c.Repo, strings.Replace(folder, "HEX", hex, 1), "link"), []byte(blobDigest(content)))
	}
	for _, blob := range a.blobs {
		link("_layers/sha256/HEX", blob)
	}
	link("_manifests/revisions/sha256/HEX", a.body)
	link("_manifests/tags/"+tag+"/current", a.body)
	return err
}

// fixVulnerability moves Tag from a vulnerable Image to a clean one. Before that, Mode pins the image or adds its self tag.
func (c claimCall) fixVulnerability(ctx context.Context) error {
	const searchDelay = 11 * time.Minute // A newer issue gets no comment.
	var issue jiraIssue
	c.site.Set("jira", fmt.Sprintf("{url: %q, deployment: datacenter, token: test, project: SEC, interval: 3s, repositories: [%s]}",
		c.world.Serve("jira.test", &issue), c.Repo))
	c.stopFor(ctx, 0)
	if err := c.pushArtifact(ctx, c.Tag, artifactOf(c.Image)); err != nil {
		return err
	}
	if exists, _ := poll(func() (bool, error) { return issue.exists.Load(), nil }); !exists {
		return errors.New("no issue was created")
	}
	var err error
	if c.Mode == "pin" {
		_, err = c.command(ctx, "pin create --for 30d "+c.Repo+":"+c.Tag)
	} else {
		err = c.addSelfTags(ctx)
	}
	if err := errors.Join(err, c.pushArtifact(ctx, c.Tag, artifactOf("unrelated"))); err != nil {
		return err
	}
	awaitJobs()
	c.checkRead(c.world.Skip(ctx, time.Now().Add(searchDelay), func() {}))
	time.Sleep(deliveryTime)
	c.check(issueFollowsUse, issue.isGone.Load() != c.isPinned(ctx, c.Repo, c.Image), "gone: %t", issue.isGone.Load())
	return nil
}

// jiraIssue is a Jira with one issue, whose lists are always empty.
type jiraIssue struct{ exists, isGone atomic.Bool }

func (j *jiraIssue) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if req.Method == http.MethodPost && strings.Contains(req.URL.Path, "/issue") {
		body, _ := io.ReadAll(req.Body)
		j.exists.Store(true)
		j.isGone.Store(strings.HasSuffix(req.URL.Path, "/comment") && strings.Contains(string(body), "is gone"))
		w.WriteHeader(http.StatusCreated)
	}
	fmt.Fprint(w, `{"id": "1", "key": "SEC-1", "issues": [], "comments": [], "total": 0}`)
}
