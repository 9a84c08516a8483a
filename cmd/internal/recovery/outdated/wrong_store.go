package outdated

import (
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
)

// copySuffix follows the cause of a pause that only a copy of the primary store has caused. It is stored, so it must not change.
const copySuffix = " (found in a copy of its store)"

// isCopiedStore reports whether the cluster's own heads were written to another location. Only the primary store counts: a replica
// can be removed from the configuration, so its absence does not show that a mistake was corrected.
func (f *finding) isCopiedStore() bool {
	return f.Role == succession.Primary && f.writtenTo != "" && f.writtenTo != f.Name
}

// keepsCopySuffix reports whether the pause needs the copySuffix (OUTDATED-7). It loses the suffix for good if another location shows
// a conflict, or if the cluster takes the copied store, which may be its own under a new name.
func (s *state) keepsCopySuffix() bool {
	contradicts := func(f finding) bool { return f.showsCopy() != f.isCopiedStore() }
	return (s.inCopiedStore || s.since.IsZero()) && !slices.ContainsFunc(s.findings.all, contradicts)
}

// isCorrected reports whether a copy of the primary store has caused the pause, and this node has found the original unchanged.
func (s *state) isCorrected() bool {
	isOriginal := func(f finding) bool {
		return f.Role == succession.Primary && f.Owner == succession.Self && f.writtenTo == f.Name
	}
	isDoubtful := func(f finding) bool { return !f.Read || f.err != nil || f.showsCopy() }
	return s.inCopiedStore && slices.ContainsFunc(s.findings.all, isOriginal) && !slices.ContainsFunc(s.findings.all, isDoubtful)
}
