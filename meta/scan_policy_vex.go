package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The stored statements of a platform come from the documents of all its indexes, and follow changes with a delay. From version 12 on,
// a policy therefore compares them with the documents that the image has.

// vexWait limits how long after its push a policy waits for the evaluation of a VEX document.
const vexWait = 300 * units.Second

type vexKey struct {
	image, platform Digest
	scanner         string
}

// imageVEX holds the statements about one platform of an image.
type imageVEX struct {
	row *metav1.AttachmentReport
	// compared is true once the following fields are set.
	compared bool
	// own has the bits of Finding.VexDocuments for the documents that are attached within the image.
	own uint32
	// unread is true if the image has a new document that is not evaluated yet.
	unread bool
}

// suppressed reports whether a trusted VEX statement in the repository applies to a vulnerability. A tag move counts only the image's
// own documents, because those of another index are neither promoted nor kept with it.
func (sc *scanCheck) suppressed(s *metav1.Scanner, platform Digest, f *metav1.Finding) bool {
	if sc.system.GetVersion() < version10 {
		return false
	}
	if sc.statements == nil {
		sc.statements = map[vexKey]*imageVEX{}
	}
	key := vexKey{sc.image, platform, s.GetName()}
	if sc.statements[key] == nil {
		sc.statements[key] = &imageVEX{row: sc.attachments(sc.repository, platform, s.GetName())}
	}
	vex := sc.statements[key]
	statement := WithStatement(vex.row, f)
	applies := statement.GetVexHonoured() && (sc.newName == "" || vex.row.GetTrusted()) // see promoteAttachments
	mayDenyPull := sc.pulling && sc.rule.GetRefusePulls() && !applies
	if sc.system.GetVersion() < version12 || (!sc.moving && !mayDenyPull) {
		return applies
	}
	if !vex.compared {
		sc.compareDocuments(vex, s, platform)
	}
	if vex.unread {
		sc.unreadVEX, sc.mayLoseVEX = true, sc.mayLoseVEX || applies
	}
	isBorrowed := applies && statement.GetVexDocuments() != 0 && statement.GetVexDocuments()&vex.own == 0
	sc.borrowsVEX = sc.borrowsVEX || isBorrowed
	sc.exceedsVEXLimit = sc.exceedsVEXLimit || (isBorrowed && len(vex.row.GetDocuments()) >= MaxDocuments)
	return applies && !isBorrowed
}

// compareDocuments compares the attachments of the image, including those in the source of a promotion, with the evaluated documents.
func (sc *scanCheck) compareDocuments(vex *imageVEX, s *metav1.Scanner, platform Digest) {
	vex.compared = true
	source := cmp.Or(sc.from, sc.repository)
	evaluated := sc.attachments(source, platform, s.GetName()).GetDocuments()
	canWait := s.GetTrouble() == "" && !paused(sc.system) && appliesTo(s.GetRepositories(), source) && len(evaluated) < MaxDocuments
	subjects := sc.lineage(platform).all
	switch {
	case sc.pulling: // lets a denied pull read little, and leaves the budget to the vulnerabilities
		subjects = subjects[:min(len(subjects), MaxDocuments)]
		defer func(budget int) { sc.budget = budget }(sc.budget)
	case sc.rows.repository(source).GetRenaming() == "": // a rename takes all indexes along
		subjects = slices.DeleteFunc(slices.Clone(subjects), func(d Digest) bool { return !slices.Contains(sc.tree(sc.image).all, d) })
	}
	for _, repository := range slices.Compact([]string{sc.repository, source}) {
		for _, subject := range subjects {
			sc.eachAttachment(repository, platform, subject, func(d Digest, _ string) bool {
				vex.own |= documentBits(vex.row.GetDocuments(), d)
				isStored := sc.from != "" || (sc.predatesCommand(subject) && sc.predatesCommand(d))
				if canWait && isStored && documentBits(evaluated, d) == 0 && sc.isNewVEX(source, d) {
					vex.unread = true
				}
				sc.budget--
				return sc.budget >= 0
			})
		}
	}
}

// documentBits returns the bits of Finding.VexDocuments for the documents in a manifest.
func documentBits(documents []*metav1.Document, manifest Digest) (bits uint32) {
	for i, document := range documents {
		if Digest(document.GetManifest()) == manifest {
			bits |= 1 << i
		}
	}
	return bits
}

func (ev *evaluator) isNewVEX(repository string, d Digest) bool {
	row := ev.manifest(repository, d)
	return row != nil && ev.now < row.GetPushed().GetWallTime()+vexWait && ev.hasVEX(d, row)
}

// hasVEX reports whether a layer of a manifest is a VEX document.
func (r *rows) hasVEX(d Digest, row *metav1.Manifest) bool {
	isVEX := func(l annotatedDescriptor) bool {
		return DocumentOf(row, l.MediaType, l.Annotations).GetKind() == "vex"
	}
	return slices.ContainsFunc(r.annotatedManifest(d).Layers, isVEX)
}
