package meta

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// From version 10 on, a manifest that was copied into a repository records how it arrived. A user who copies an image is
// not the author of its attachments, so a VEX statement in a copy is trusted only as far as the repositories that it came
// from.

// maxPromotions limits the repositories that a copy records.
const maxPromotions = 8

// CopyOf returns how a manifest was copied into its repository, or nil if a client pushed it there. For a manifest that
// was stored before version 10, it recognizes only the copies of this cluster's own mirrors, imports in place and
// proxies.
func CopyOf(row *metav1.Manifest) *metav1.ManifestCopy {
	actor := row.GetPushed().GetActor()
	switch {
	case row.GetCopy() == nil && (actor == Fetcher().GetName() || actor == "system:import" || strings.HasPrefix(actor, "system:mirror:")):
		return &metav1.ManifestCopy{External: true}
	case proto.Size(row.GetCopy()) == 0:
		return nil
	}
	return row.GetCopy()
}

// promotedCopy describes a manifest after its promotion out of a repository.
func promotedCopy(from string, row *metav1.Manifest) *metav1.ManifestCopy {
	c := cmp.Or(proto.CloneOf(CopyOf(row)), &metav1.ManifestCopy{})
	c.Layers = nil // the record now applies to all layers, even if only some of them were copied before
	switch {
	case slices.Contains(c.GetPromotedFrom(), from):
	case len(c.GetPromotedFrom()) < maxPromotions:
		c.PromotedFrom = append(c.PromotedFrom, from)
	default:
		c.Incomplete = true
	}
	return c
}

// maxSourceNames limits the tags, and the aliases, that a copy records.
const maxSourceNames = 100

// withSourceNames adds the names by which a VEX document can refer to its image in a repository that it was promoted out of. Its
// statements then keep applying after that repository is renamed or deleted.
func (t *change) withSourceNames(c *metav1.ManifestCopy, from string, d Digest, row *metav1.Manifest) *metav1.ManifestCopy {
	if t.system.GetVersion() < version12 || !slices.Contains(c.GetPromotedFrom(), from) || !t.hasVEX(d, row) {
		return c
	}
	add := func(names, more []string) []string {
		for _, name := range more {
			if len(names) < maxSourceNames && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
		return names
	}
	tags, _, _ := t.guard(from).imageTags(d, true, maxWalk)
	c = proto.CloneOf(c)
	c.SourceTags = add(c.GetSourceTags(), tags)
	c.SourceAliases = add(c.GetSourceAliases(), t.formerNames(from).GetAliases())
	return c
}

// pushedCopy describes a manifest that the command pushes. It is nil if the pusher is the author of all layers.
func (t *txn) pushedCopy(c *metav1.PutManifest, m manifestRefs, old *metav1.Manifest) *metav1.ManifestCopy {
	// Mirrors and imports push through the distribution API with Pontoon's user agent. A client that imitates it only
	// loses trust.
	if t.env.GetActor().GetMethod() == "system" || t.env.GetMirror() != "" || strings.HasPrefix(t.env.GetUserAgent(), "pontoon") {
		if old != nil {
			return cmp.Or(old.GetCopy(), CopyOf(old))
		}
		return t.externalCopy(c)
	}
	if len(old.GetCopy().GetLayers()) > 0 {
		return old.GetCopy()
	}
	// cosign adds an attestation by pushing the whole list again, with the layers that others have written.
	for _, tag := range c.GetTags() {
		previous := Digest(t.tag(c.GetRepository(), tag).GetDigest())
		if SubjectOfTag(tag) == "" || previous == "" || previous == m.digest {
			continue
		}
		row := t.manifest(c.GetRepository(), previous)
		if inherited := proto.CloneOf(CopyOf(row)); inherited != nil {
			if len(inherited.GetLayers()) == 0 {
				inherited.Layers = slices.Concat(row.GetBlobs(), row.GetOptionalBlobs())
			}
			if len(inherited.GetLayers()) > 0 {
				return inherited
			}
		}
	}
	return nil
}

// externalCopy describes a new manifest from a mirror, an import or a merge. Layers that clients have added to its cosign tag stay theirs.
func (t *txn) externalCopy(c *metav1.PutManifest) *metav1.ManifestCopy {
	if t.system.GetVersion() < version12 || len(c.GetTags()) != 1 || !IsSignatureList(c.GetTags()[0]) {
		return &metav1.ManifestCopy{External: true}
	}
	previous := t.manifest(c.GetRepository(), Digest(t.tag(c.GetRepository(), c.GetTags()[0]).GetDigest()))
	before, layers := CopyOf(previous), slices.Concat(c.GetBlobs(), c.GetOptionalBlobs())
	out := &metav1.ManifestCopy{External: true}
	if previous != nil && (before == nil || len(before.GetLayers()) > 0) {
		own := withoutHashes(previous.GetBlobs(), before.GetLayers())
		out.Layers = withoutHashes(layers, own)
	}
	return out
}

// recordCopy sets row.Copy. A client that pushes a copied attachment again becomes its author, and an event notifies the
// scanners.
func (t *txn) recordCopy(repository string, d Digest, row, old *metav1.Manifest, copied *metav1.ManifestCopy) {
	if t.system.GetVersion() < version10 {
		return
	}
	row.Copy = copied
	if copied != nil || (old.GetCopy() == nil && CopyOf(old) == nil) {
		return
	}
	row.Copy = &metav1.ManifestCopy{} // an empty record keeps CopyOf from falling back to the actor of the first push
	if CopyOf(old) != nil && (len(row.GetSubject()) > 0 || t.nature(d) == natureStatement) {
		t.event(t.withManifest(row, &metav1.Event{Action: metav1.Action_ACTION_PUSH_MANIFEST, Repository: repository, After: d.Bytes()}))
	}
}
