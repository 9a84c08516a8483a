package producttest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	erasedIsGone    model.Invariant = "a permanently deleted image cannot be pulled"
	remainsAreNamed model.Invariant = "a deletion that is called permanent leaves no unlisted platform"
	undoRestores    model.Invariant = "the undo of a deletion restores every pull and signature"
)

var (
	printedUndo   = regexp.MustCompile("undo [^`\n]*`pontoon ([^`]+)`")
	claimsErasure = regexp.MustCompile("this is permanent|except for the images below")
)

// deletionTarget returns the noun of the command that deletes Tag, Image or else Repo, and its argument.
func (c claimCall) deletionTarget() (noun, argument string) {
	switch {
	case c.Tag != "":
		return "tag", c.Repo + ":" + c.Tag
	case c.Image != "":
		return "manifest", c.Repo + "@" + digestOf(c.Image)
	}
	return "repo", c.Repo
}

// erase deletes with --permanent.
func (c claimCall) erase(ctx context.Context) error {
	noun, argument := c.deletionTarget()
	before := c.pullAll(ctx, model.Operator, c.Repo)
	images := model.ClaimImages
	if noun != "repo" {
		images = []string{before[pullTarget{c.Repo, c.Tag, c.Image}]}
	}
	if err := c.checkErased(ctx, noun+" delete --permanent "+argument, images); err != nil {
		return err
	}
	if noun == "tag" && images[0] != "" { // An index can keep the image until garbage collection.
		c.purged = slices.Concat(c.purged, images, model.Images[images[0]].Children)
	}
	return nil
}

// purge empties the trash of Tag, Image or else Repo.
func (c claimCall) purge(ctx context.Context) error {
	pages, err := receive(c.history().ListTrash(ctx, &adminv1.ListTrashRequest{Repositories: c.Repo}))
	c.checkRead(err)
	var images []string
	for _, page := range pages {
		for _, item := range page.GetValues() {
			tag, image := item.GetTag(), nameOf(item.GetDigest())
			if cmp.Or(c.Tag, tag) == tag && cmp.Or(c.Image, image) == image {
				images = append(images, image)
				c.purged = slices.Concat(c.purged, []string{image}, model.Images[image].Children)
			}
		}
	}
	_, argument := c.deletionTarget()
	return c.checkErased(ctx, "trash empty "+argument, images)
}

// checkErased runs a command. If it claims a permanent deletion, only a tag, an index or a pin may keep an image pullable
// that the output does not list as an exception.
func (c claimCall) checkErased(ctx context.Context, command string, images []string) error {
	out, err := c.command(ctx, command+" --yes")
	if err != nil || !claimsErasure.MatchString(out) {
		return err
	}
	after := c.pullAll(ctx, model.Operator, c.Repo)
	_, exceptions, _ := strings.Cut(out, "except for the images below")
	for _, image := range images {
		if !slices.Contains(model.ClaimImages, image) || strings.Contains(exceptions, digestOf(image)) {
			continue
		}
		t := pullTarget{repo: c.Repo, image: image}
		if !after.isInIndex(t) && !after.isTagged(c.Repo, image) && !c.isPinned(ctx, c.Repo, image) {
			c.check(erasedIsGone, !after.succeeded(t), "%s can be pulled after %q", t, out)
		}
		for _, platform := range model.Images[image].Children {
			if c.Kind == "erase" && after.succeeded(pullTarget{repo: c.Repo, image: platform}) {
				c.check(remainsAreNamed, strings.Contains(exceptions, digestOf(platform)), "%s can be pulled after %q", platform, out)
			}
		}
	}
	return nil
}

func (c claimCall) delete(ctx context.Context) error {
	noun, argument := c.deletionTarget()
	return c.checkUndo(ctx, noun+" delete --yes "+argument, model.ClaimRepos[c.Site]...)
}

func (c claimCall) retain(ctx context.Context) error {
	repos := c.storedRepos(ctx)
	if !c.cacheEvicts { // An image can be evicted before its last pull is reported, and no undo restores it.
		repos = append(repos, model.CachedRepo)
	}
	return c.checkUndo(ctx, "retention run --yes", repos...)
}

func (c claimCall) collect(ctx context.Context) error {
	return c.checkUndo(ctx, "gc run --wait", c.storedRepos(ctx)...)
}

// checkUndo runs a command that deletes. With the mode undo, it undoes the deletion and compares the pulls of the repositories.
func (c claimCall) checkUndo(ctx context.Context, command string, repos ...string) error {
	run := func() (string, error) {
		if c.Kind == "collect" { // The operator's pulls restart the grace period.
			time.Sleep(2 * claimGrace)
		}
		return c.command(ctx, command)
	}
	if c.Mode != "undo" {
		_, err := run()
		return err
	}
	before, aliases := c.baselinePulls(ctx, repos...), c.aliases(ctx)
	maps.DeleteFunc(before, func(t pullTarget, _ string) bool { // A trash quota may purge an image, or reject its restore.
		return c.trashLimits[path.Dir(cmp.Or(aliases[t.repo], t.repo))] > 0
	})
	hasPurged := c.Kind == "collect" && len(c.purged) > 0
	if hasPurged { // An image that an admin has purged does not return to the trash (reference/repositories.md).
		maps.DeleteFunc(before, func(t pullTarget, _ string) bool { return slices.Contains(c.purged, t.image) })
	}
	content := c.siteContent(ctx)
	out, err := run()
	if err != nil {
		return err
	}
	awaitJobs()
	deleted := c.pullAll(ctx, model.Operator, repos...)
	var transcript string
	for _, undo := range undoCommands(out, before, deleted) {
		out, err := c.command(ctx, undo+" --yes")
		transcript += fmt.Sprintf("%s: %q, error %v; ", undo, out, err)
	}
	// A revoked image cannot get its tag back. The denial may be truncated before it gives that reason.
	mayBeRevoked := c.result.Accepted[claimKey("revoke")] > 0 && strings.Contains(transcript, "policy violation: signature policy")
	if len(before.lostIn(deleted)) == 0 || mayBeRevoked {
		return nil
	}
	lost := before.lostIn(c.pullAll(ctx, model.Operator, repos...))
	if len(lost) == 0 && len(c.trashLimits) == 0 && !hasPurged {
		lost = missingFrom(c.siteContent(ctx), content)
	}
	c.check(undoRestores, len(lost) == 0, "%q after %s", lost, transcript)
	return nil
}

// undoCommands returns the undo that a command printed, or else the manual's command for each deleted image.
func undoCommands(output string, before, after pullResults) (commands []string) {
	if match := printedUndo.FindStringSubmatch(output); match != nil {
		return match[1:]
	}
	for _, t := range before.targets() {
		if t.image != "" && after[t] == "" {
			commands = append(commands, "manifest restore "+t.repo+"@"+digestOf(t.image))
		}
	}
	return commands
}
