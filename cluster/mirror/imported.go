package mirror

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// isOutdatedImport reports whether a tag was imported, and must not replace the target's value, which may be newer. That applies to
// a rule for events that was created after the import, because its target may be the old registry or one of that registry's
// targets. It applies to any rule if the target is known to be the Harbor from which the tag was imported in place, and then also
// to a tag that was pushed here before that Harbor got its value.
func (p *pair) isOutdatedImport(ctx context.Context, r route, tag string, from, to tagValue) (outdated bool, err error) {
	if p.rule.GetPull() || (to.written != nil && isLater(from, to)) {
		return false, nil
	}
	err = p.local.read(ctx, r.local, func(v *meta.View) error {
		row, err := v.Tag(r.local, tag)
		if err != nil {
			return ignoreNotFound(err)
		}
		if p.rule.GetEvents() && row.GetPushed().GetIndex() < p.local.row.GetCreated().GetIndex() {
			outdated, err = isImported(v, r.local, tag, row)
			if outdated || err != nil {
				return err
			}
		}
		if r.remote != r.local {
			return nil
		}
		outdated, err = isImportedHarbor(v, p.rule.GetRemote(), r.local, tag, row)
		if outdated && !row.GetAdopted() {
			outdated, err = p.hasPassedWrite(v, r.local, tag, row)
		}
		return err
	})
	return outdated, err
}

// hasPassedWrite reports whether the rule has replicated or skipped a tag's last write, so that the target's other value may be later.
func (p *pair) hasPassedWrite(v *meta.View, repository, tag string, row *metav1.Tag) (bool, error) {
	name, written := p.local.row.GetName(), row.GetPushed().GetIndex()
	m, err := v.Mirrors().Named(name)
	awaitsFirstRun := written < m.GetCreated().GetIndex() && m.GetProgress().GetLast() == nil
	if err != nil || !p.rule.GetEvents() || awaitsFirstRun || v.Mirrors().HasSetback(name, repository, tag) {
		return false, err
	}
	cursor, err := v.Mirrors().Cursor(name)
	if err != nil || cursor.Index < written {
		return false, err
	}
	if next, _, err := v.Events(cursor, 1); err != nil || (len(next) > 0 && next[0].Index == written) { // a push has several events
		return false, err
	}
	return true, nil
}

// keptInHarbor reports whether a rule's last run left differing tags in a Harbor from which a store was imported.
func keptInHarbor(v *meta.View, m *metav1.Mirror) bool {
	rule := m.GetRule()
	if m.GetProgress().GetLast().GetCount().GetKept() == 0 || rule.GetPull() || rule.GetOverwrite() == metav1.Overwrite_OVERWRITE_NEVER {
		return false
	}
	stores, _ := v.AdoptedStores() // the view keeps storage errors
	return slices.ContainsFunc(stores, func(store meta.Adopted) bool {
		seen, _ := v.Seen(store.Name).FirstTag()
		return seen.GetHarbor() == rule.GetRemote()
	})
}

// isImported reports whether a tag was last written by an import in place, or by a copy whose original push time is not recorded.
func isImported(v *meta.View, repository, tag string, row *metav1.Tag) (bool, error) {
	switch written := row.GetProvenance(); {
	case row.GetAdopted():
		return true, nil
	case written.GetSource() != "" && !strings.HasPrefix(written.GetSource(), meta.ImportSourcePrefix):
		return false, nil
	case written.GetRelayed():
		return meta.PushTimeOf(row).GetBasis() != metav1.PushBasis_PUSH_BASIS_RECORDED, nil
	case meta.SubjectOfTag(tag) == "":
		return false, nil
	}
	m, err := v.Manifest(repository, meta.Digest(row.GetDigest())) // an import sends no times with the tags of attachments
	return meta.CopyOf(m).GetExternal(), err
}

// isImportedHarbor reports whether a remote is the Harbor from which a tag was imported. For a tag that was pushed here, it reports
// whether any store was imported from that Harbor.
func isImportedHarbor(v *meta.View, remote, repository, tag string, row *metav1.Tag) (bool, error) {
	stores, err := v.AdoptedStores()
	for _, store := range stores {
		seen, err := v.Seen(store.Name).Tag(repository, tag)
		if err == nil && seen == nil && !row.GetAdopted() {
			seen, err = v.Seen(store.Name).FirstTag()
		}
		if err != nil || seen.GetHarbor() == remote {
			return err == nil, err
		}
	}
	return false, err
}
