package policy

import (
	"iter"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// OwnRules is like Rules for all repositories, but omits the rules that match the caller only as Anonymous or Everybody, unless
// that is the caller's subject. Its cost therefore does not grow with the number of public projects.
func (r Rights) OwnRules() iter.Seq[*metav1.Rule] {
	r.principals = slices.DeleteFunc(slices.Clone(r.principals), func(principal string) bool {
		return principal != r.subject && (principal == Anonymous || principal == Everybody)
	})
	return r.Rules("")
}
